//! `pollux --help` with its commands in groups, and `pollux help TOPIC`, which prints a page of the manual.

use std::cmp::Reverse;
use std::fmt::Write as _;

use clap::{Command, CommandFactory as _};

use crate::args::Cli;
use crate::out::Trouble;

/// The maximum number of topics that are suggested for an unknown name.
const FOUND_MAX: usize = 5;

const GROUPS: &[(&str, &[&str])] = &[
    ("Start", &["up", "server", "status"]),
    ("From another machine", &["login", "logout", "context"]),
    ("Instances", &["instance", "connect", "spec", "access", "operation"]),
    ("Data", &["backup", "restore", "migrate", "global", "feed", "changes"]),
    ("Monitoring", &["health", "top", "logs", "events", "alarm", "notify", "audit", "log"]),
    ("Cluster", &["host", "agent", "config", "zone", "upgrade", "drill", "user", "trust"]),
    ("This program", &["help", "version", "completion"]),
    ("Internal", &["node", "proxy", "transfer", "hold"]),
];

/// Embeds the listed pages of `docs`, as pairs of name and text.
macro_rules! pages {
    ($($folder:literal: $($name:literal)*;)*) => {
        &[$($(($name, include_str!(concat!("../../../../docs/", $folder, "/", $name, ".md"))),)*)*]
    };
}

const TOPICS: &[(&str, &str)] = pages! {
    "start": "first-hour" "concepts";
    "guides": "install" "production" "container" "kubernetes" "kubernetes-operations" "hosts" "addresses" "sentinel"
        "instances" "cache" "durability" "secure" "cluster" "scaling" "transactions" "queues" "hot-keys" "json" "search"
        "text-search" "bloom" "feeds"
        "restore" "backup" "stores" "migrate" "cutover" "import" "console" "users" "login" "monitoring" "alarms" "api" "drills"
        "memory" "upgrade" "rollback" "host-failures" "config-servers" "zones" "regions" "region-failures";
    "reference": "settings" "commands" "compatibility" "limits" "combinations" "conflicts" "alarm-rules" "metrics" "input"
        "comparison";
};

/// The command line of `pollux`, with the grouped help.
pub(crate) fn command() -> Command {
    let plain = Cli::command();
    // Scripts read the commands from the lines of this section that begin with two spaces.
    let mut text = "{about}\n\n{usage-heading} {usage}\n\nCommands:".to_owned();
    for (title, names) in GROUPS {
        write!(text, "\n {title}\n").expect("a string takes any text");
        for name in *names {
            let about = plain.find_subcommand(name).and_then(Command::get_about);
            let about = about.map_or(HELP.to_owned(), ToString::to_string);
            writeln!(text, "  {name:<11} {about}").expect("a string takes any text");
        }
    }
    text += "\nOptions:\n{options}\n\nTopics of `pollux help TOPIC`:";
    for line in TOPICS.chunks(8) {
        text += "\n  ";
        text += &Vec::from_iter(line.iter().map(|(name, _)| *name)).join(", ");
    }
    plain.help_template(text + "{after-help}")
}

/// The summary of the command `help`. clap cannot supply it, because clap adds that command only while parsing.
const HELP: &str = "Print the help of a command, or a page of the manual";

/// The text of `pollux help NAME`: the help of that command, the page of that name, or both.
pub(crate) fn text(name: &str) -> Result<String, Trouble> {
    let mut all = Cli::command();
    all.build();
    let usage = all.find_subcommand_mut(name).map(|it| it.render_long_help().to_string());
    let page = TOPICS.iter().find(|(known, _)| *known == name).map(|(_, page)| {
        let lines =
            page.lines().filter(|line| !line.starts_with("![") && !line.starts_with("<!--"));
        Vec::from_iter(lines.map(|line| without_links(line, name))).join("\n")
    });
    match (usage, page) {
        (Some(usage), Some(page)) => Ok(format!("{usage}\n{page}")),
        (Some(text), None) | (None, Some(text)) => Ok(text.trim_end().to_owned()),
        (None, None) => {
            Err(Trouble::usage(format!("there is no command or topic {name:?}"), search(name)))
        }
    }
}

/// Lists the topics that mention `word` most often.
fn search(word: &str) -> String {
    let word = word.to_lowercase();
    let counts =
        TOPICS.iter().map(|(name, page)| (page.to_lowercase().matches(&word).count(), *name));
    let mut found = Vec::from_iter(counts.filter(|(count, _)| *count > 0));
    found.sort_by_key(|(count, _)| Reverse(*count));
    match Vec::from_iter(found.iter().take(FOUND_MAX).map(|(_, name)| *name)).join(", ") {
        names if names.is_empty() => "`pollux --help` lists them".to_owned(),
        names => format!("these topics mention it: {names}"),
    }
}

/// Replaces each link by its text. A link to a topic other than `own` also shows the command that prints that topic.
fn without_links(mut line: &str, own: &str) -> String {
    let mut plain = String::new();
    while let Some((before, after)) = line.split_once("](")
        && let Some((before, text)) = before.rsplit_once('[')
        && let Some((target, rest)) = after.split_once(')')
    {
        plain.extend([before, text]);
        let page = target.split(".md").next().and_then(|path| path.rsplit('/').next());
        let is_topic = |page: &&str| TOPICS.iter().any(|(name, _)| name == page);
        match page.filter(is_topic) {
            Some(page) if page != own && !target.contains("internals/") => {
                plain.extend([" (pollux help ", page, ")"]);
            }
            _ => {}
        }
        line = rest;
    }
    plain + line
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use super::*;

    fn built() -> Command {
        let mut all = command();
        all.build();
        all
    }

    fn shown(command: &Command) -> impl Iterator<Item = &Command> {
        command.get_subcommands().filter(|it| !it.is_hide_set())
    }

    #[test]
    fn every_command_is_in_one_group() {
        let all = built();
        let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| *names).copied());
        let mut commands = Vec::from_iter(shown(&all).map(Command::get_name));
        grouped.sort_unstable();
        commands.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn every_guide_is_a_topic() {
        let topics = BTreeSet::from_iter(TOPICS.iter().map(|(name, _)| format!("{name}.md")));
        assert_eq!(topics.len(), TOPICS.len(), "two pages have one name");
        for folder in ["docs/start", "docs/guides"] {
            for page in fs::read_dir(tidy::root().join(folder)).unwrap() {
                let name = page.unwrap().file_name().into_string().unwrap();
                assert!(topics.contains(&name), "{folder}/{name}");
            }
        }
    }

    #[test]
    fn a_topic_with_the_name_of_a_command_has_both_texts() {
        let both = text("backup").unwrap();
        assert!(both.contains("Usage: pollux backup") && both.contains("\n# "), "{both}");
        assert!(text("first-hour").unwrap().starts_with("# "));
        assert!(!text("instance").unwrap().contains("\n# "));
    }

    #[test]
    fn an_unknown_topic_is_searched_for() {
        assert!(text("Prometheus").unwrap_err().remedy.contains("monitoring"));
        assert!(text("no such word").unwrap_err().remedy.contains("--help"));
    }

    #[test]
    fn links_name_the_command_that_follows_them() {
        for (line, plain) in [
            ("see [TLS](secure.md#tls).", "see TLS (pollux help secure)."),
            ("[a](#here), [b](backup.md) and [c](../internals/design/search.md)", "a, b and c"),
            (
                "$.list[0] and [all](../reference/limits.md)",
                "$.list[0] and all (pollux help limits)",
            ),
        ] {
            assert_eq!(without_links(line, "backup"), plain);
        }
    }

    #[test]
    fn the_page_is_current() {
        fn describe(command: &Command, page: &mut String) {
            let (name, help) = (command.get_bin_name().unwrap(), command.clone().render_help());
            let help = help.to_string();
            let help = Vec::from_iter(help.trim_end().lines().map(str::trim_end)).join("\n");
            let level = if name.split(' ').count() > 2 { "###" } else { "##" };
            write!(page, "\n{level} {name}\n\n```text\n{help}\n```\n").unwrap();
            shown(command).filter(|it| it.get_name() != "help").for_each(|it| describe(it, page));
        }
        let (mut all, mut page) = (command().bin_name("pollux"), String::new());
        all.build();
        describe(&all, &mut page);
        tidy::pages::check("reference/command-line.md", &page);
    }
}
