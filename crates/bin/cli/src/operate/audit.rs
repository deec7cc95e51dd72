//! `pollux events` and `pollux audit`: what happened, and who did it. The newest comes last.

use anyhow::Result;
use api::client::audit::Search;
use api::{AuditEntry, Event};
use planner::state::EVENTS_COUNT_MAX;

use super::connection::connect;
use crate::args;
use crate::moment::Moment;
use crate::out::{say, say_json, utc};

/// What is shown unless something else is asked for.
const NEWEST: usize = 20;

/// The newest so many; `None`: all since then.
fn limit(asked: Option<usize>, since: Option<Moment>) -> Option<usize> {
    asked.or(since.is_none().then_some(NEWEST))
}

pub(crate) async fn events(args: &args::Events) -> Result<()> {
    let client = connect(&args.at)?;
    let limit = limit(args.limit, args.since);
    let found = match (args.since, limit) {
        // The leader has so many in its memory, and knows for certain that they are the newest.
        (None, Some(limit)) if limit <= EVENTS_COUNT_MAX && args.instance.is_none() => client
            .events(0)
            .await
            .map(|mut events| events.split_off(events.len().saturating_sub(limit))),
        (since, limit) => {
            let since = since.map(|since| since.0);
            let instance = args.instance.clone();
            client.find_events(&Search { instance, since, limit, ..Search::default() }).await
        }
    };
    let events = found?;
    if args.json {
        say_json(&events);
        return Ok(());
    }
    if events.is_empty() {
        let to = args.instance.as_ref().map(|name| format!(" to {name}")).unwrap_or_default();
        let when = if args.since.is_some() { "since then" } else { "yet" };
        say(format_args!("nothing has happened{to} {when}"));
    }
    for event in &events {
        say(event_text(event));
    }
    Ok(())
}

pub(crate) async fn audit(args: args::Audit) -> Result<()> {
    let client = connect(&args.at)?;
    let search = Search {
        who: args.who,
        instance: args.instance,
        since: args.since.map(|since| since.0),
        limit: limit(args.limit, args.since),
    };
    let entries = client.audit(&search).await?;
    if args.json {
        say_json(&entries);
        return Ok(());
    }
    if args.jsonl {
        for entry in &entries {
            say(serde_json::to_string(entry)?);
        }
        return Ok(());
    }
    if entries.is_empty() {
        say("there is no such entry");
    }
    for entry in &entries {
        say(entry_text(entry));
    }
    Ok(())
}

/// `#12 2026-12-21T09:00:05.000Z alice from 10.0.0.9: PATCH /v1/instances/shop: ok`, and what was asked for.
fn entry_text(entry: &AuditEntry) -> String {
    let AuditEntry { number, at_ms, who, from, what, details, result, .. } = entry;
    let from = if from.is_empty() { String::new() } else { format!(" from {from}") };
    let mut text = format!("#{number} {} {who}{from}: {what}: {result}", utc(at_ms.0));
    // A line break in a name must not look like another entry.
    text = text.replace('\n', "\\n");
    if !details.is_empty() {
        text.push_str("\n    ");
        text.push_str(details);
    }
    text
}

/// Time and headline of an event. For a change of master, also the decision and its timings.
pub(super) fn event_text(event: &Event) -> String {
    let mut text = format!("#{} {} {}", event.id, utc(event.at_ms.0), event.headline());
    if let Some(record) = &event.record {
        if !event.message.ends_with(&record.decision) {
            text.push_str(&format!("\n    decision: {}", record.decision));
        }
        let timings: Vec<String> = record
            .timings
            .iter()
            .map(|timing| format!("{} {} ms", timing.phase, timing.ms))
            .collect();
        if !timings.is_empty() {
            text.push_str(&format!("\n    timings: {}", timings.join(", ")));
        }
        if let Some(ops) = record.discarded_ops {
            text.push_str(&format!("\n    discarded ops: {ops}"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use base::UnixMs;

    use super::*;

    #[test]
    fn an_entry_says_who_did_what_from_where_and_what_came_of_it() {
        let entry = AuditEntry {
            number: 12,
            at_ms: UnixMs(0),
            who: "alice".into(),
            from: "10.0.0.9".into(),
            what: "PATCH /v1/instances/shop".into(),
            instance: Some("shop".into()),
            details: r#"{"durability":"sync"}"#.into(),
            result: "ok".into(),
        };
        let line = "#12 1970-01-01T00:00:00.000Z alice from 10.0.0.9: PATCH /v1/instances/shop: ok";
        assert_eq!(entry_text(&entry), format!("{line}\n    {{\"durability\":\"sync\"}}"));
        let plain = AuditEntry { from: String::new(), details: String::new(), ..entry };
        assert_eq!(entry_text(&plain), line.replace(" from 10.0.0.9", ""));
    }

    #[test]
    fn a_time_asks_for_everything_since_then() {
        let then = Some(Moment(UnixMs(5)));
        assert_eq!([limit(None, None), limit(None, then)], [Some(NEWEST), None]);
        assert_eq!([limit(Some(5), None), limit(Some(5), then)], [Some(5); 2]);
    }
}
