//! MODULE. No module can be loaded. JSON, search and Bloom filters are listed as modules, because libraries look for them there.

use super::{Args, Binding, CmdResult, CommandContext, Handler, Stop};
use crate::execution::admit::NO_MODULES;
use crate::server::info::MODULE_VERSION;

pub(crate) const COMMANDS: &[Binding] = &[
    ("module|list", Handler::Data(module_list)),
    ("module|load", Handler::Data(no_modules)),
    ("module|loadex", Handler::Data(no_modules)),
    ("module|unload", Handler::Data(no_modules)),
];

fn module_list(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    let modules = cx.keys.modules();
    cx.reply.array(modules.len());
    for name in modules {
        cx.reply.map(4);
        ["name", name, "ver"].into_iter().for_each(|word| cx.reply.bulk(word.as_bytes()));
        cx.reply.integer(MODULE_VERSION);
        ["path", "", "args"].into_iter().for_each(|word| cx.reply.bulk(word.as_bytes()));
        cx.reply.array(0);
    }
    Ok(())
}

fn no_modules(_: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    Err(Stop::Error(NO_MODULES))
}
