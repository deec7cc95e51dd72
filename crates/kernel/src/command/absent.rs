//! The commands of what this program does not have: modules. They answer as a redis-server does that has none.

use super::{Args, Binding, CmdResult, CommandContext, Handler, Stop};
use crate::admit::NO_MODULES;

pub(crate) const COMMANDS: &[Binding] = &[
    ("module|list", Handler::Data(module_list)),
    ("module|load", Handler::Data(no_modules)),
    ("module|loadex", Handler::Data(no_modules)),
    ("module|unload", Handler::Data(no_modules)),
];

fn module_list(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.reply.array(0);
    Ok(())
}

fn no_modules(_: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    Err(Stop::Error(NO_MODULES))
}
