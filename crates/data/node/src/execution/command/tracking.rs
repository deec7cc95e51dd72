//! CLIENT TRACKING, CACHING, GETREDIR, TRACKINGINFO: client-side caching as a client sees it.

use catalog::tracking::Tracked;

use super::{Args, Binding, CmdResult, CommandContext, Handler, NodeContext};
use crate::clients::client::ClientId;

pub(crate) const COMMANDS: &[Binding] = &[
    ("client|caching", Handler::Data(caching)),
    ("client|getredir", Handler::Data(getredir)),
    ("client|tracking", Handler::Node(tracking)),
    ("client|trackinginfo", Handler::Data(trackinginfo)),
];

/// `CLIENT TRACKING ON | OFF [option ...]`
fn tracking(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let clients = &cx.node.front.clients;
    let is_client = |id: u64| clients.by_id(ClientId(id)).is_some();
    let tracked = Tracked::parse(&args.from(2), cx.command.session.tracking.as_deref(), is_client)?;
    match tracked {
        Some(tracked) => cx.node.front.tracking.enable(cx.command.session, tracked),
        None => cx.node.front.tracking.disable(cx.command.session),
    }
    cx.node.front.follow_trackers(cx.command.keys);
    cx.command.reply.ok();
    Ok(())
}

fn caching(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    Tracked::say_caching(cx.session.tracking.as_deref_mut(), args.key(2))?;
    cx.reply.ok();
    Ok(())
}

fn getredir(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.reply.integer(Tracked::redirect_number(cx.session.tracking.as_deref()));
    Ok(())
}

fn trackinginfo(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    Tracked::describe(cx.session.tracking.as_deref(), &mut cx.reply);
    Ok(())
}
