//! `pollux access`: who may connect to instances.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Result, bail};
use api::client::Client;
use api::{Access, AccessLimits, ChangeAccess, ChangeGroup};
use base::Network;
use base::text_file::{self, lines};
use comfy_table::CellAlignment;

use super::connection::connect;
use crate::args::access::{Entries, GroupAction, SetLimits};
use crate::args::{self, At};
use crate::out::{Trouble, say, say_json, show, table, trimmed};

pub(crate) async fn access(command: args::Access) -> Result<()> {
    match command {
        args::Access::Allow(Entries { name, entries, at }) => {
            let change = ChangeAccess { allow: entries, ..ChangeAccess::default() };
            apply(&at, &name, &change).await
        }
        args::Access::Deny(Entries { name, entries, at }) => {
            let change = ChangeAccess { deny: entries, ..ChangeAccess::default() };
            apply(&at, &name, &change).await
        }
        args::Access::Open { name, at } => {
            let (networks, groups) = (Some(Vec::new()), Some(Vec::new()));
            apply(&at, &name, &ChangeAccess { networks, groups, ..ChangeAccess::default() }).await
        }
        args::Access::List { name, at } => {
            let access = connect(&at)?.access(&name).await?;
            show(at.json, &access, list_text(&access));
            Ok(())
        }
        args::Access::Limit(limits) => limit(&limits).await,
        args::Access::Import { name, file, at, replace } => {
            let networks = read(&file)?;
            let change = match replace {
                true => ChangeAccess { networks: Some(networks), ..ChangeAccess::default() },
                false => ChangeAccess { allow: networks, ..ChangeAccess::default() },
            };
            apply(&at, &name, &change).await
        }
        args::Access::Groups { at, json } => groups(&at, json).await,
        args::Access::Group(group) => change_group(&group).await,
    }
}

/// Makes the change, and says what holds then.
async fn apply(at: &At, name: &str, change: &ChangeAccess) -> Result<()> {
    let access = connect(at)?.change_access(name, change).await?;
    say(format_args!("{name}: {}", summary(&access)));
    tell_warnings(&access);
    Ok(())
}

async fn limit(args: &SetLimits) -> Result<()> {
    let client = connect(&args.at)?;
    let before = client.access(&args.name).await?.limits;
    let limits = AccessLimits {
        connections_per_second: args.connections.unwrap_or(before.connections_per_second),
        failures_per_minute: args.failures.unwrap_or(before.failures_per_minute),
        unauthenticated: args.unauthenticated.unwrap_or(before.unauthenticated),
    };
    let change = ChangeAccess { limits: Some(limits), ..ChangeAccess::default() };
    let access = client.change_access(&args.name, &change).await?;
    say(format_args!("{}: {}", args.name, limits_text(access.limits)));
    tell_warnings(&access);
    Ok(())
}

async fn groups(at: &At, json: bool) -> Result<()> {
    let groups = connect(at)?.access_groups().await?;
    if json {
        say_json(&groups);
        return Ok(());
    }
    if groups.is_empty() {
        say("no groups; make one with `pollux access group NAME add NETWORK`");
        return Ok(());
    }
    let mut table = table(&["GROUP", "NETWORKS", "THE FIRST"]);
    let column = table.column_mut(1).expect("the header has three columns");
    column.set_cell_alignment(CellAlignment::Right);
    for (name, networks) in &groups {
        let first = &networks[..networks.len().min(3)];
        table.add_row([name.clone(), networks.len().to_string(), first.join(", ")]);
    }
    say(trimmed(&table));
    Ok(())
}

async fn change_group(args: &args::access::ChangeGroup) -> Result<()> {
    let args::access::ChangeGroup { name, action, networks, at } = args;
    let change = match (action, networks.is_empty()) {
        (GroupAction::Delete, true) => None,
        (GroupAction::Delete, false) => bail!(Trouble::usage(
            "delete removes the whole group, and takes no networks",
            format!("`pollux access group {name} remove NETWORK` removes some of them"),
        )),
        (GroupAction::Add | GroupAction::Remove, true) => bail!(Trouble::usage(
            "no networks are named",
            format!("say, for example, `pollux access group {name} add 10.1.0.0/16`"),
        )),
        (GroupAction::Add, false) => {
            Some(ChangeGroup { add: networks.clone(), ..ChangeGroup::default() })
        }
        (GroupAction::Remove, false) => {
            Some(ChangeGroup { remove: networks.clone(), ..ChangeGroup::default() })
        }
    };
    let client = connect(at)?;
    let Some(change) = change else {
        client.remove_access_group(name).await?;
        say(format_args!("group {name} removed"));
        return Ok(());
    };
    let group = client.change_access_group(name, &change).await?;
    let users = match group.instances.as_slice() {
        [] => format!("no instance uses it: `pollux access allow INSTANCE {name}`"),
        users => format!("used by {}", users.join(", ")),
    };
    say(format_args!("group {name}: {}; {users}", counted(group.networks, "network")));
    group.warnings.iter().for_each(|warning| say(format_args!("warning: {warning}")));
    Ok(())
}

pub(super) fn tell_warnings(access: &Access) {
    access.warnings.iter().for_each(|warning| say(format_args!("warning: {warning}")));
}

/// Warns of an instance that nobody protects. Config servers of an older version know nothing of it.
pub(super) async fn warn(client: &Client, name: &str) {
    if let Ok(access) = client.access(name).await {
        tell_warnings(&access);
    }
}

fn counted(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

fn summary(access: &Access) -> String {
    let networks = counted(access.networks.len(), "network");
    let groups = counted(access.groups.len(), "group");
    match (access.networks.is_empty(), access.groups.is_empty()) {
        (true, true) => "everybody may connect".to_owned(),
        (false, true) => format!("{networks} may connect"),
        (true, false) => format!("{groups} may connect"),
        (false, false) => format!("{networks} and {groups} may connect"),
    }
}

fn limits_text(limits: AccessLimits) -> String {
    let bound = |count: u32, what: &str| match count {
        0 => format!("any number of {what}"),
        count => format!("{count} {what}"),
    };
    format!(
        "each address may have {}, {} and {}",
        bound(limits.connections_per_second, "new connections a second"),
        bound(limits.failures_per_minute, "wrong passwords a minute"),
        bound(limits.unauthenticated, "clients that have not authenticated")
    )
}

fn list_text(access: &Access) -> String {
    let mut text = format!("{}\n{}", summary(access), limits_text(access.limits));
    for warning in &access.warnings {
        write!(text, "\nwarning: {warning}").expect("a String takes any text");
    }
    let groups = access.groups.iter().map(|group| format!("group {group}"));
    for entry in groups.chain(access.networks.iter().cloned()) {
        write!(text, "\n  {entry}").expect("a String takes any text");
    }
    text
}

/// Networks of a file, one on each line.
fn read(file: &Path) -> Result<Vec<String>> {
    let text = text_file::read(file).map_err(|error| {
        Trouble::new(
            format!("cannot read {}: {error}", file.display()),
            "name a file with a network on each line, such as 10.0.0.0/8",
        )
    })?;
    let networks = parse(&text).map_err(|(line, why)| {
        Trouble::new(
            format!("{}, line {line}: {why}", file.display()),
            "nothing was changed; mend the line, or begin it with #",
        )
    })?;
    match networks.is_empty() {
        true => bail!(Trouble::new(
            format!("{} has no networks", file.display()),
            "write one on each line, such as 10.0.0.0/8",
        )),
        false => Ok(networks),
    }
}

/// Comments may have any encoding. The error has the number of the line.
fn parse(text: &[u8]) -> Result<Vec<String>, (usize, String)> {
    let mut networks = Vec::new();
    for (number, line) in (1..).zip(lines(text)) {
        let entry = line.split(|byte| *byte == b'#').next().unwrap_or_default();
        let entry = str::from_utf8(entry).map_err(|_| (number, "it is no text".to_owned()))?.trim();
        if !entry.is_empty() {
            let network = entry.parse::<Network>();
            let network = network.map_err(|error| (number, format!("{entry:?}: {error}")))?;
            networks.push(network.to_string());
        }
    }
    Ok(networks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_all_editors_are_read() {
        let text =
            "\u{feff}# offices\r\n10.1.0.0/16\r\n\r\n  10.2.0.1\t# the printer\r\n2001:db8::/32";
        let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let latin_1 = [text.as_bytes(), b" # B\xfcro"].concat();
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("networks.txt");
        for saved in [text.as_bytes(), &utf_16, &latin_1, text.replace('\n', "").as_bytes()] {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(read(&file).unwrap(), ["10.1.0.0/16", "10.2.0.1", "2001:db8::/32"]);
        }
        assert_eq!(parse(b"").unwrap(), [""; 0]);
    }

    #[test]
    fn a_wrong_line_is_named() {
        let wrong = |text: &[u8]| parse(text).unwrap_err();
        assert_eq!(wrong(b"10.0.0.0/8\n\n10.0.0.0/33\n").0, 3);
        assert!(wrong(b"10.0.0.1 10.0.0.2").1.contains("\"10.0.0.1 10.0.0.2\""));
        assert_eq!(wrong(b"::1\n\xff"), (2, "it is no text".to_owned()));
    }

    #[test]
    fn a_list_says_who_may_connect() {
        let text = |networks: &[&str], groups: &[&str]| {
            let own = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
            let (networks, groups) = (own(networks), own(groups));
            list_text(&Access { networks, groups, ..Access::default() })
        };
        assert!(text(&[], &[]).starts_with("everybody may connect\neach address may have any"));
        let both = text(&["10.0.0.0/8"], &["office"]);
        assert!(both.starts_with("1 network and 1 group may connect\n"), "{both}");
        assert!(both.ends_with("\n  group office\n  10.0.0.0/8"), "{both}");
    }
}
