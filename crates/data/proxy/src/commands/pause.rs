//! CLIENT PAUSE and CLIENT UNPAUSE: the workers of all proxies hold commands back. Direct clients of the nodes go on.

use catalog::Args;
use wire::resp::reply::ErrorReply;

use crate::hub::{Hub, Pause};

/// Begins a pause at this proxy, or ends the pause.
pub(crate) fn apply(hub: &Hub, pause: Option<Pause>) {
    hub.change(|view| {
        // A new CLIENT PAUSE can only make the current pause longer or stricter.
        let old = view.pause.filter(|old| old.until_ms > hub.now_ms());
        view.pause = pause.map(|new| Pause {
            until_ms: old.map_or(new.until_ms, |old| old.until_ms.max(new.until_ms)),
            is_all: new.is_all || old.is_some_and(|old| old.is_all),
        });
    });
}

/// `CLIENT PAUSE ms [WRITE | ALL]`
pub(super) fn parse(args: &Args<'_>, now_ms: u64) -> Result<Pause, ErrorReply> {
    let is_all = match args.len() {
        3 => true,
        4 if args.is(3, "ALL") => true,
        4 if args.is(3, "WRITE") => false,
        4 => return Err(ErrorReply::new("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        _ => return Err(ErrorReply::SYNTAX),
    };
    let wrong = ErrorReply::new("ERR timeout is not an integer or out of range");
    let ms = args.int(2).map_err(|_| wrong)?;
    let ms = u64::try_from(ms).map_err(|_| ErrorReply::new("ERR timeout is negative"))?;
    Ok(Pause { until_ms: now_ms.saturating_add(ms), is_all })
}
