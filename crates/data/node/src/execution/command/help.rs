//! `<container> HELP`, written from the catalog: one entry for each subcommand that is executed here.

use base::RedisVersion;
use catalog::{CommandSpec, Syntax, versions};

use super::{Args, Binding, CmdResult, CommandContext, Handler, table};

pub(crate) const COMMANDS: &[Binding] = &[
    ("acl|help", Handler::Data(help)),
    ("client|help", Handler::Data(help)),
    ("command|help", Handler::Data(help)),
    ("commandlog|help", Handler::Data(help)),
    ("config|help", Handler::Data(help)),
    ("function|help", Handler::Data(help)),
    ("hotkeys|help", Handler::Data(help)),
    ("latency|help", Handler::Data(help)),
    ("memory|help", Handler::Data(help)),
    ("json.debug|help", Handler::Data(help)),
    ("module|help", Handler::Data(help)),
    ("object|help", Handler::Data(help)),
    ("pubsub|help", Handler::Data(help)),
    ("script|help", Handler::Data(help)),
    ("slowlog|help", Handler::Data(help)),
    ("xgroup|help", Handler::Data(help)),
    ("xinfo|help", Handler::Data(help)),
];

/// Replies with the HELP text of the container command in `args`.
pub(crate) fn help(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let container = catalog::find(args.key(0)).expect("resolved by this name");
    let lines = lines(container, cx.reply.version());
    cx.reply.array(lines.len());
    for line in &lines {
        cx.reply.simple(line);
    }
    Ok(())
}

/// The first line of a HELP text.
pub(crate) fn title(container: &str) -> String {
    format!("{} <subcommand> [<argument> ...], with one of these:", container.to_ascii_uppercase())
}

fn lines(container: &CommandSpec, version: RedisVersion) -> Vec<String> {
    let mut lines = vec![title(container.name)];
    let is_bound =
        |spec: &&CommandSpec| table::handler(spec.id).is_some() && versions::exists(spec, version);
    for spec in container.subcommands().iter().filter(is_bound) {
        let syntax = format!("{} {}", spec.short_name().to_ascii_uppercase(), Syntax(spec));
        lines.push(syntax.trim_end().to_owned());
        lines.push(format!("    {}", spec.docs.summary));
    }
    lines
}
