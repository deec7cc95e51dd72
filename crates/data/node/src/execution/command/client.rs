//! CLIENT: who is connected, and what is done to connections.

use catalog::check_name;
use catalog::client_filter::{ClientFilter, asks_for_redirects};
use net::Token;
use protocol::handshake::Peer;
use protocol::proxied::{AT_PROXIES, COMMAND_CALL};
use wire::resp::reply::ErrorReply;
use wire::resp::response::encode_command;

use super::{Args, Binding, CmdResult, CommandContext, Handler, NodeContext, Stop, wrong_form};
use crate::basics::clock::monotonic_clock;
use crate::basics::holds::Pause;
use crate::clients::client::{ReplyMode, Session};
use crate::clients::client_list::{is_selected, line};
use crate::clients::proxy_calls::Asker;

pub(crate) const COMMANDS: &[Binding] = &[
    ("client|capa", Handler::Data(capa)),
    ("client|getname", Handler::Data(getname)),
    ("client|id", Handler::Data(id)),
    ("client|import-source", Handler::Node(import_source)),
    ("client|info", Handler::Node(info)),
    ("client|kill", Handler::Node(kill)),
    ("client|list", Handler::Node(list)),
    ("client|no-evict", Handler::Data(no_evict)),
    ("client|no-touch", Handler::Data(no_touch)),
    ("client|pause", Handler::Node(pause)),
    ("client|reply", Handler::Data(reply)),
    ("client|setinfo", Handler::Data(setinfo)),
    ("client|setname", Handler::Data(setname)),
    ("client|unblock", Handler::Node(unblock)),
    ("client|unpause", Handler::Node(unpause)),
];

fn error(text: &'static str) -> Stop {
    Stop::Error(ErrorReply::new(text))
}

fn id(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.reply.integer(i64::try_from(cx.session.id.0).unwrap_or(i64::MAX));
    Ok(())
}

fn getname(cx: &mut CommandContext<'_>, _: &Args<'_>) -> CmdResult {
    if cx.session.name.is_empty() {
        cx.reply.null();
    } else {
        cx.reply.bulk(&cx.session.name);
    }
    Ok(())
}

fn setname(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    check_name(args.key(2))?;
    cx.session.name = args.key(2).to_vec();
    cx.reply.ok();
    Ok(())
}

fn setinfo(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (option, value) = (args.key(2), args.key(3));
    let field = if args.is(2, "LIB-NAME") {
        &mut cx.session.library_name
    } else if args.is(2, "LIB-VER") {
        &mut cx.session.library_version
    } else {
        let option = String::from_utf8_lossy(option);
        return Err(Stop::Error(format!("ERR Unrecognized option '{option}'").into()));
    };
    if check_name(value).is_err() {
        let option = String::from_utf8_lossy(option);
        return Err(Stop::Error(
            format!("ERR {option} cannot contain spaces, newlines or special characters.").into(),
        ));
    }
    *field = value.to_vec();
    cx.reply.ok();
    Ok(())
}

fn on_or_off(args: &Args<'_>) -> Result<bool, Stop> {
    match () {
        () if args.is(2, "ON") => Ok(true),
        () if args.is(2, "OFF") => Ok(false),
        () => Err(ErrorReply::SYNTAX.into()),
    }
}

fn no_evict(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    cx.session.no_evict = on_or_off(args)?;
    cx.reply.ok();
    Ok(())
}

fn no_touch(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    cx.session.no_touch = on_or_off(args)?;
    cx.reply.ok();
    Ok(())
}

fn capa(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    cx.session.follows_redirects |= asks_for_redirects(args);
    cx.reply.ok();
    Ok(())
}

fn import_source(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let is_on = on_or_off(args)?;
    if is_on && !cx.node.env.config.settings().import_mode {
        return Err(error("ERR Server is not in import mode"));
    }
    cx.command.session.is_import_source = is_on;
    cx.command.reply.ok();
    Ok(())
}

/// Only ON is answered.
fn reply(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    if args.is(2, "ON") {
        cx.session.reply_mode = ReplyMode::On;
        cx.reply.ok();
    } else if args.is(2, "OFF") {
        cx.session.reply_mode = ReplyMode::Off;
    } else if args.is(2, "SKIP") {
        if cx.session.reply_mode != ReplyMode::Off {
            cx.session.reply_mode = ReplyMode::SkipNext;
        }
    } else {
        return Err(ErrorReply::SYNTAX.into());
    }
    Ok(())
}

/// `CLIENT PAUSE ms [WRITE | ALL]`: a pause is only ever made longer and stricter.
fn pause(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let is_all = match args.len() {
        3 => true,
        4 if args.is(3, "ALL") => true,
        4 if args.is(3, "WRITE") => false,
        4 => return Err(error("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        _ => return Err(wrong_form(args)),
    };
    let ms = args.int(2).map_err(|_| error("ERR timeout is not an integer or out of range"))?;
    let ms = u64::try_from(ms).map_err(|_| error("ERR timeout is negative"))?;
    let until = cx.node.env.now.plus_ms(ms);
    if i64::try_from(until.0).is_err() {
        return Err(error("ERR timeout is out of range"));
    }
    let old = cx.node.env.holds.pause.filter(|pause| pause.until > cx.node.env.now);
    cx.node.env.holds.pause = Some(Pause {
        until: old.map_or(until, |old| old.until.max(until)),
        is_all: is_all || old.is_some_and(|old| old.is_all),
    });
    cx.command.reply.ok();
    Ok(())
}

fn unpause(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    cx.node.env.holds.pause = None;
    cx.command.reply.ok();
    Ok(())
}

fn unblock(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let with_error = match args.len() {
        3 => false,
        4 if args.is(3, "TIMEOUT") => false,
        4 if args.is(3, "ERROR") => true,
        4 => return Err(error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
        _ => return Err(wrong_form(args)),
    };
    let id = args.int(2)?;
    let token = cx
        .node
        .front
        .clients
        .iter()
        .find(|session| i64::try_from(session.id.0) == Ok(id))
        .filter(|session| !session.is_at_work())
        .map(|session| session.token);
    let reason =
        with_error.then(|| ErrorReply::new("UNBLOCKED client unblocked via CLIENT UNBLOCK"));
    let is_done = token.is_some_and(|token| cx.node.front.unblock(token, reason));
    cx.command.reply.integer(i64::from(is_done));
    Ok(())
}

fn info(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let is_broken = cx.command.keys.interest.is_broken(cx.command.session.token);
    let line =
        line(cx.command.session, &cx.node.front, cx.node.env.now, is_broken, args.request_bytes());
    cx.command.reply.verbatim("txt", &line);
    Ok(())
}

/// The clients that the filters of CLIENT LIST or CLIENT KILL select.
fn selected<'c>(cx: &'c NodeContext<'_>, args: &Args<'_>) -> Result<Vec<&'c Session>, Stop> {
    let is_user = |name: &[u8]| cx.node.front.acl.user(name).is_some();
    let filter = ClientFilter::parse(args, cx.command.session.id.0, is_user)?;
    let sessions = cx.sessions().filter(|session| {
        let is_broken = cx.command.keys.interest.is_broken(session.token);
        is_selected(&filter, session, cx.node.env.now, is_broken)
    });
    Ok(sessions.collect())
}

/// `CLIENT LIST [filter value ...]`
fn list(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if pass_to_proxies(cx, args) {
        return Ok(());
    }
    let mut sessions = selected(cx, args)?;
    sessions.sort_unstable_by_key(|session| session.id);
    let mut text = Vec::new();
    for session in sessions {
        let is_caller = session.token == cx.command.session.token;
        let request = if is_caller { args.request_bytes() } else { 0 };
        let is_broken = cx.command.keys.interest.is_broken(session.token);
        text.extend_from_slice(&line(session, &cx.node.front, cx.node.env.now, is_broken, request));
    }
    cx.command.reply.verbatim("txt", &text);
    Ok(())
}

/// `CLIENT KILL ip:port` or `CLIENT KILL option value ...`
fn kill(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if pass_to_proxies(cx, args) {
        return Ok(());
    }
    let is_old_form = args.len() == 3;
    let victims: Vec<Token> = selected(cx, args)?.iter().map(|session| session.token).collect();
    let count = victims.len();
    if is_old_form && count == 0 {
        return Err(error("ERR No such client"));
    }
    for token in victims {
        if token == cx.command.session.token {
            cx.command.session.close_after_reply = true;
        } else {
            cx.node.front.close(token);
        }
    }
    if is_old_form {
        cx.command.reply.ok();
    } else {
        cx.command.reply.count(count);
    }
    Ok(())
}

/// Passes a config server's command to the proxies, if the command ends with [`AT_PROXIES`]. The reply follows when the proxies
/// have answered, and is null if no proxy has joined at this node.
fn pass_to_proxies(cx: &mut NodeContext<'_>, args: &Args<'_>) -> bool {
    let (session, front, last) = (&*cx.command.session, &mut cx.node.front, args.len() - 1);
    let is_console = matches!(session.introduced, Some((Peer::Config(_), _)));
    if !is_console || session.runs_transaction || !args.is(last, AT_PROXIES) {
        return false;
    }
    if !front.proxies.has_members() {
        cx.command.reply.null();
        return true;
    }
    let mut request = Vec::new();
    encode_command(&mut request, &args.from(0)[..last]);
    let words = vec![COMMAND_CALL.to_vec(), b"0".to_vec(), request];
    front.proxies.ask(&front.net, (session.token, Asker::Console), None, words, monotonic_clock());
    front.send_to_proxies();
    true
}
