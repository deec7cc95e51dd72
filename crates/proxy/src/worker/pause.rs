//! CLIENT PAUSE and CLIENT UNPAUSE: all workers of this proxy hold commands back. Other proxies, and clients of the nodes, go on.

use catalog::{Args, CommandSpec};
use net::Token;
use wire::resp::reply::ErrorReply;

use super::Worker;
use crate::shared::Pause;

/// `CLIENT PAUSE ms [WRITE | ALL]`
fn parse(args: &Args<'_>, now_ms: u64) -> Result<Pause, ErrorReply> {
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

impl Worker {
    pub(super) fn pause(&mut self, token: Token, spec: &CommandSpec, args: &Args<'_>) {
        let pause = match spec.name {
            "client|pause" => parse(args, self.now_ms).map(Some),
            _ => Ok(None),
        };
        match pause {
            Err(error) => self.answer(token, |reply| reply.error(&error)),
            Ok(pause) => {
                // A pause is only ever made longer and stricter.
                let old = self.pause;
                self.shared.change(|view| {
                    view.pause = pause.map(|new| Pause {
                        until_ms: old.map_or(new.until_ms, |old| old.until_ms.max(new.until_ms)),
                        is_all: new.is_all || old.is_some_and(|old| old.is_all),
                    });
                });
                self.answer(token, |reply| reply.ok());
            }
        }
    }

    /// Ends a pause whose time is over.
    pub(super) fn end_pause(&mut self) {
        if self.pause.is_some_and(|pause| pause.until_ms <= self.now_ms) {
            self.pause = None;
            self.wake_deferred();
        }
    }

    /// Clients that wait for the end of a pause.
    pub(super) fn count_paused(&self) -> u64 {
        match self.pause {
            Some(_) => {
                self.ends.clients().filter(|client| client.deferred.is_some()).count() as u64
            }
            None => 0,
        }
    }

    /// Looks again at the clients that may have been held back.
    pub(super) fn wake_deferred(&mut self) {
        let held = self.ends.clients().filter(|client| client.deferred.is_some());
        let held: Vec<Token> = held.map(|client| client.token).collect();
        if !held.is_empty() {
            // INFO counts them as blocked until the next beat has told otherwise.
            self.next_beat_ms = self.now_ms;
        }
        held.into_iter().for_each(|token| self.list(token));
    }
}
