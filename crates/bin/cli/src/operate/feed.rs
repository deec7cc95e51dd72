//! `pollux feed`: the change feeds of an instance.

use anyhow::{Result, bail};
use api::{CreateFeed, FeedStatus};
use base::text::lasted;

use super::connection::connect;
use crate::args::feed::{Create, Feed};
use crate::moment::Moment;
use crate::out::{Trouble, align_right, say, show, table, trimmed};
use crate::terminal;

pub(crate) async fn feed(command: Feed) -> Result<()> {
    match command {
        Feed::Create(Create { name, keys, from, snapshot, of, at }) => {
            let from_ms = from.map(|Moment(time)| time);
            let request = CreateFeed { name, patterns: keys, from_ms, snapshot };
            let feed = connect(&at)?.create_feed(&of.instance, &request).await?;
            let FeedStatus { name, key, warnings, .. } = &feed;
            let text = format!(
                "feed {name} created. Clients read the stream {key}; to see its entries: \
                 `pollux changes {name} --instance {} --follow`{}",
                of.instance,
                warning_lines(warnings)
            );
            show(at.json, &feed, text);
        }
        Feed::List { of, at } => {
            let feeds = connect(&at)?.feeds(&of.instance).await?;
            show(at.json, &feeds, list_text(&of.instance, &feeds));
        }
        Feed::Delete { name, of, yes, at } => {
            let client = connect(&at)?;
            if !yes {
                let key = client.feed(&of.instance, &name).await?.key;
                if !terminal::is_confirmed(&format!("Readers of {key} will get no more entries."))?
                {
                    bail!(Trouble::new("nothing was changed", "--yes goes on"));
                }
            }
            let deleted = client.delete_feed(&of.instance, &name).await?;
            say(format_args!("feed {name} deleted{}", warning_lines(&deleted.warnings)));
        }
    }
    Ok(())
}

fn warning_lines(warnings: &[String]) -> String {
    warnings.iter().flat_map(|text| ["\nwarning: ", text]).collect()
}

/// One row for each group, and for each feed without a group.
fn list_text(instance: &str, feeds: &[FeedStatus]) -> String {
    if feeds.is_empty() {
        return format!("no feeds; make one with `pollux feed create NAME --instance {instance}`");
    }
    let mut table =
        table(&["FEED", "KEYS", "SINCE", "GROUP", "CONSUMERS", "PENDING", "LAG", "POSITION"]);
    align_right(&mut table, &[4, 5, 6]);
    let mut warnings = Vec::new();
    for feed in feeds {
        let since = match feed.since_ms.0 {
            _ if feed.snapshot => "a snapshot".to_owned(),
            0 => "the start of the log".to_owned(),
            _ => Moment(feed.since_ms).to_string(),
        };
        let head = [feed.name.clone(), feed.patterns.join(","), since];
        if feed.groups.is_empty() {
            table.add_row(head.iter().map(String::as_str).chain(["-"; 5]));
        }
        for group in &feed.groups {
            let lag = match group.lag_ms {
                0..10_000 => format!("{} ms", group.lag_ms),
                ms => lasted(ms / 1000),
            };
            let (consumers, pending) = (group.consumers.to_string(), group.pending.to_string());
            let cells = [&group.name, &consumers, &pending, &lag, &group.position];
            table.add_row(head.iter().chain(cells));
            let troubles =
                [("cannot read on", &group.error), ("loses its position soon", &group.risk)];
            warnings.extend(troubles.into_iter().filter_map(|(what, why)| {
                Some(format!(
                    "group {} of feed {} {what}: {}",
                    group.name,
                    feed.name,
                    why.as_ref()?
                ))
            }));
        }
        for warning in &feed.warnings {
            if !warnings.contains(warning) {
                warnings.push(warning.clone());
            }
        }
    }
    trimmed(&table) + &warning_lines(&warnings)
}

#[cfg(test)]
mod tests {
    use api::FeedGroupStatus;

    use super::*;

    #[test]
    fn a_list_shows_the_lag_and_the_error_of_each_group() {
        let group = |name: &str, lag_ms, error: Option<&str>| FeedGroupStatus {
            name: name.into(),
            position: "5-1".into(),
            lag_ms,
            error: error.map(Into::into),
            ..FeedGroupStatus::default()
        };
        let feed = |name: &str, groups| FeedStatus {
            name: name.into(),
            patterns: vec!["*".into()],
            groups,
            ..FeedStatus::default()
        };
        let groups = vec![group("fast", 40, None), group("slow", 61_000, Some("FEEDGAP gone"))];
        let text = list_text("shop", &[feed("a", groups), feed("b", Vec::new())]);
        let lines = Vec::from_iter(
            text.lines().skip(1).map(|line| Vec::from_iter(line.split_whitespace()).join(" ")),
        );
        let expect = [
            "a * the start of the log fast 0 0 40 ms 5-1",
            "a * the start of the log slow 0 0 1 min 1 s 5-1",
            "b * the start of the log - - - - -",
            "warning: group slow of feed a cannot read on: FEEDGAP gone",
        ];
        assert_eq!(lines, expect);
    }
}
