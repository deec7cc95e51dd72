//! What the proxy remembers of a client between two requests.

pub(crate) mod replies;
pub(crate) mod subscriptions;
pub(crate) mod table;
pub(crate) mod tracking;
pub(crate) mod transaction;

use std::mem;
use std::sync::Arc;

use acl::{Acl, User};
use base::UnixMs;
use catalog::CommandSpec;
use catalog::tracking::{Mode, Tracked};
use net::{Address, Token};
use replies::Replies;
use subscriptions::Subscriptions;
use tracking::Tracking;
use transaction::{Transaction, Watch};
use wire::resp::reply::Protocol;
use wire::resp::request::RequestParser;

use crate::link::LinkId;
use crate::link::positions::ReadState;
use crate::link::profile::{Key, ProfileId};
use crate::link::queue::Recipient;
use crate::metrics::Begun;
use crate::routing::Reach;
use crate::settings::{OutputLimit, Settings};

/// CLIENT LIST shows the first bytes of the output, up to this many, as `obl`, and the rest as `omem`, which tools watch.
pub(crate) const FIRST_BYTES: usize = 16 << 10;
/// Requests that a client may have under way: at first, and when its replies turn out to be small.
const WINDOW_FIRST: u32 = 64;
const WINDOW_MAX: u32 = 1024;
/// Bytes of replies that a client may wait for at one time, estimated by the size of its last replies.
const WINDOW_BYTES: usize = 16 << 20;

/// Where a client is with the script of its deferred EVALSHA.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Search {
    None,
    Running,
    Done,
}

/// One connection of a client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) token: Token,
    /// CLIENT ID: no other client of this proxy has it.
    pub(crate) id: u64,
    pub(crate) peer: Address,
    pub(crate) local: Address,
    pub(crate) parser: RequestParser,
    pub(crate) replies: Replies,
    pub(crate) flow: Flow,
    pub(crate) session: Session,
    /// Whose links its requests take: follows `session`.
    pub(crate) profile: ProfileId,
    /// A request that begins when all before it are answered.
    pub(crate) deferred: Option<Vec<u8>>,
    /// Between MULTI and EXEC.
    pub(crate) transaction: Option<Box<Transaction>>,
    pub(crate) watch: Option<Watch>,
    /// What it has seen, where replicas answer reads.
    pub(crate) reading: ReadState,
    pub(crate) subscriptions: Option<Box<Subscriptions>>,
    /// It tracks keys.
    pub(crate) tracking: Option<Box<Tracking>>,
    /// Links for these still bring it changes of what it has read by them.
    pub(crate) former_keys: Vec<Key>,
    /// Links that it has for itself.
    pub(crate) links: Vec<LinkId>,
}

/// Whether the next request of a client may be looked at.
#[derive(Debug)]
pub(crate) struct Flow {
    /// Requests that may be under way at once.
    window: u32,
    /// The map by which the requests under way were asked. With another one it goes on when they are answered: else a request could
    /// overtake an earlier one that has to be asked again elsewhere.
    pub(crate) map_epoch: u64,
    /// The next request begins when all before it are answered.
    pub(crate) must_settle: bool,
    /// It waits for an event that may never come (BLPOP).
    pub(crate) is_blocked: bool,
    /// Until when the command waits that was the last to wait, on the clock of the worker; `None`: for ever.
    pub(crate) waits_until_ms: Option<u64>,
    /// When that command began, on the same clock.
    pub(crate) waits_since_ms: u64,
    pub(crate) search: Search,
    /// What its requests under way may be about, besides slots that move: noted while a shard gives slots away.
    pub(crate) reach: Option<Reach>,
    /// It has asked a shard that is slow, and goes on when that has caught up.
    pub(crate) waits_for_link: bool,
    /// It has left too much unread, and goes on when it has read that.
    pub(crate) is_unread: bool,
    /// How many bytes were unread when it last read some, and when that was, on the clock of the worker.
    pub(crate) last_read: (usize, u64),
    /// It does not read while it sends, so its requests go on although much is unread.
    pub(crate) reads_later: bool,
    /// It gets no more replies.
    pub(crate) is_mute: bool,
    /// When its input was looked at last: microseconds on the clock of the worker, without what is above 32 bits.
    pub(crate) read_us: u32,
    /// There may be input that was not looked at.
    pub(crate) is_stopped: bool,
    /// Listed among the clients to be looked at.
    pub(crate) is_listed: bool,
    /// It sends no more: closed when everything is answered.
    pub(crate) has_ended: bool,
    /// Closed when the replies so far have left. Since when, on the clock of the worker.
    pub(crate) leaving_ms: Option<u64>,
    /// When its output first exceeded the soft limit, on the same clock.
    pub(crate) over_soft_limit_ms: Option<u64>,
}

/// What commands about the connection have set.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) user: Arc<User>,
    /// Proved to be `user`.
    pub(crate) has_logged_in: bool,
    /// Logged in, or no password is asked for.
    pub(crate) is_authenticated: bool,
    pub(crate) db: u16,
    pub(crate) protocol: Protocol,
    pub(crate) name: Vec<u8>,
    pub(crate) library_name: Vec<u8>,
    pub(crate) library_version: Vec<u8>,
    pub(crate) reply_mode: ReplyMode,
    pub(crate) no_evict: bool,
    pub(crate) no_touch: bool,
    /// SCRIPT DEBUG was said: no script may run.
    pub(crate) wants_debugger: bool,
    pub(crate) connected_at: UnixMs,
    /// When the last bytes came, on the clock of the worker.
    pub(crate) active_ms: u64,
    pub(crate) last_command: Option<&'static CommandSpec>,
}

/// CLIENT REPLY.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum ReplyMode {
    #[default]
    On,
    Off,
    /// The next command stays without reply.
    SkipNext,
}

impl Flow {
    pub(crate) fn new(map_epoch: u64) -> Flow {
        Flow {
            window: WINDOW_FIRST,
            map_epoch,
            must_settle: false,
            is_blocked: false,
            waits_until_ms: None,
            waits_since_ms: 0,
            search: Search::None,
            reach: None,
            waits_for_link: false,
            is_unread: false,
            last_read: (0, 0),
            reads_later: false,
            is_mute: false,
            read_us: 0,
            is_stopped: false,
            is_listed: false,
            has_ended: false,
            leaving_ms: None,
            over_soft_limit_ms: None,
        }
    }

    /// Learns from the size of a reply how many requests may be under way.
    #[inline]
    pub(crate) fn adapt(&mut self, reply_bytes: usize) {
        if self.window < WINDOW_MAX {
            self.window += 1;
        }
        if reply_bytes > WINDOW_BYTES / WINDOW_MAX as usize {
            let fit = u32::try_from(WINDOW_BYTES / reply_bytes).unwrap_or(WINDOW_MAX);
            self.window = self.window.min(fit.max(1));
        }
    }
}

impl Session {
    /// As every connection starts: as the default user, logged in if that one needs no login.
    pub(crate) fn new(acl: &Acl, connected_at: UnixMs, active_ms: u64) -> Session {
        Session {
            user: Arc::clone(acl.default_user()),
            has_logged_in: acl.is_open(),
            is_authenticated: acl.is_open(),
            db: 0,
            protocol: Protocol::Resp2,
            name: Vec::new(),
            library_name: Vec::new(),
            library_version: Vec::new(),
            reply_mode: ReplyMode::On,
            no_evict: false,
            no_touch: false,
            wants_debugger: false,
            connected_at,
            active_ms,
            last_command: None,
        }
    }

    /// Has proven to be `user`.
    pub(crate) fn log_in(&mut self, user: &Arc<User>) {
        self.user = Arc::clone(user);
        self.has_logged_in = true;
        self.is_authenticated = true;
    }

    /// Back to the state of a fresh connection, but for what describes the client itself.
    pub(crate) fn reset(&mut self, acl: &Acl) {
        let fresh = Session::new(acl, self.connected_at, self.active_ms);
        let library_name = mem::take(&mut self.library_name);
        let library_version = mem::take(&mut self.library_version);
        *self = Session { library_name, library_version, ..fresh };
    }
}

impl Client {
    /// Takes a new request; returns where its reply goes.
    #[inline]
    pub(crate) fn begin(&mut self) -> Recipient {
        let is_silent = self.session.reply_mode != ReplyMode::On;
        if self.session.reply_mode == ReplyMode::SkipNext {
            self.session.reply_mode = ReplyMode::On;
        }
        // Words that name no command count like the command before them.
        let begun = Begun::new(self.session.last_command, self.flow.read_us);
        Recipient::Client { token: self.token, number: self.replies.ask(), is_silent, begun }
    }

    /// Whether the next request may be looked at. `map_epoch` is that of the worker.
    #[inline]
    pub(crate) fn may_send(&mut self, map_epoch: u64) -> bool {
        let (due, flow) = (self.replies.due(), &mut self.flow);
        if due == 0 {
            (flow.must_settle, flow.is_blocked, flow.map_epoch) = (false, false, map_epoch);
        }
        !flow.must_settle
            && flow.map_epoch == map_epoch
            && due < u64::from(flow.window)
            && !flow.waits_for_link
            && flow.leaving_ms.is_none()
            && self.deferred.is_none()
    }

    /// Whose links its requests take.
    pub(crate) fn key(&self) -> Key {
        Key {
            user: self.session.user.name().into(),
            db: self.session.db,
            is_resp3: self.session.protocol == Protocol::Resp3,
            tracker: self.tracking.is_some().then_some(self.token),
            is_caching_said: self.tracked().is_some_and(|tracked| tracked.is_caching_said),
        }
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions.as_ref().is_some_and(|subscriptions| !subscriptions.is_empty())
    }

    pub(crate) fn tracked(&self) -> Option<&Tracked> {
        self.tracking.as_ref().map(|tracking| &tracking.tracked)
    }

    /// Replies are due, and those that have come must be told of last.
    pub(crate) fn settle(&mut self) {
        self.flow.must_settle = true;
        // The next reply has it looked at.
        self.flow.is_stopped = true;
    }

    /// Whether nothing but its class decides about a command.
    #[inline]
    pub(crate) fn is_plain(&self) -> bool {
        self.session.is_authenticated
            && self.transaction.is_none()
            && self.subscriptions.is_none()
            && self.tracking.is_none()
            && !self.session.wants_debugger
    }

    /// One letter a state, `N` for none.
    pub(crate) fn flags(&self, is_monitor: bool) -> String {
        let tracked = self.tracked();
        let states = [
            (is_monitor, 'O'),
            (self.is_subscribed(), 'P'),
            (self.transaction.is_some(), 'x'),
            (self.flow.is_blocked && self.replies.due() > 0, 'b'),
            (tracked.is_some(), 't'),
            (tracked.is_some_and(|tracked| tracked.is_redirect_broken), 'R'),
            (tracked.is_some_and(|tracked| tracked.mode == Mode::Broadcast), 'B'),
            (self.flow.leaving_ms.is_some(), 'c'),
            (self.session.no_evict, 'e'),
            (self.session.no_touch, 'T'),
        ];
        let flags: String = states.iter().filter(|(is, _)| *is).map(|(_, flag)| *flag).collect();
        if flags.is_empty() { "N".to_owned() } else { flags }
    }

    /// Channels, patterns and shard channels.
    pub(crate) fn subscription_counts(&self) -> [usize; 3] {
        self.subscriptions.as_ref().map_or([0; 3], |subscriptions| {
            [&subscriptions.channels, &subscriptions.patterns, &subscriptions.shard_channels]
                .map(|names| names.len())
        })
    }

    /// Whether it waits for what may never happen.
    pub(crate) fn is_waiting(&self) -> bool {
        let command = self.session.last_command.map_or("", |spec| spec.name);
        let is_counting = matches!(command, "wait" | "waitaof");
        self.replies.due() > 0 && (self.flow.is_blocked || is_counting)
    }
}

/// How many of the unsent bytes `client-output-buffer-limit` counts: for a subscriber those that `omem` shows.
pub(crate) fn counted_output(unsent: usize, is_subscribed: bool) -> u64 {
    if is_subscribed { unsent.saturating_sub(FIRST_BYTES) as u64 } else { unsent as u64 }
}

/// How much a client may leave unread.
pub(crate) fn output_limit(settings: &Settings, client: &Client) -> OutputLimit {
    match () {
        () if !client.session.is_authenticated => OutputLimit::STRANGER,
        () if client.is_subscribed() => settings.messages,
        () => settings.replies,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_replies_narrow_the_window() {
        let mut flow = Flow::new(0);
        for _ in 0..WINDOW_MAX {
            flow.adapt(100);
        }
        assert_eq!(flow.window, WINDOW_MAX);
        flow.adapt(1 << 20);
        assert_eq!(flow.window, 16);
        flow.adapt(1 << 30);
        assert_eq!(flow.window, 1);
        flow.adapt(100);
        assert_eq!(flow.window, 2);
    }
}
