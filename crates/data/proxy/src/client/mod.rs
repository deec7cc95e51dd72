//! What the proxy remembers of a client between two requests.

pub(crate) mod batch;
pub(crate) mod replies;
mod saving;
pub(crate) mod sequence;
pub(crate) mod subscriptions;
pub(crate) mod table;
pub(crate) mod tracking;
pub(crate) mod transaction;

use std::mem;
use std::sync::Arc;

use acl::{Acl, User};
use base::{ShardId, UnixMs};
use batch::Batch;
use catalog::CommandSpec;
use catalog::tracking::{Mode, Tracked};
use net::{Address, Token};
use protocol::proxied::Census;
use replies::Replies;
use sequence::Sequence;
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
use crate::routing::dispatch::Keys;
pub(crate) use crate::saved::ReplyMode;
use crate::settings::{OutputLimit, Settings};

/// CLIENT LIST reports up to this many bytes of output as `obl`, and the rest as `omem`. Monitoring tools watch `omem`.
pub(crate) const FIRST_BYTES: usize = 16 << 10;
/// How many requests a client may have in flight: at first, and at most.
const WINDOW_FIRST: u32 = 64;
const WINDOW_MAX: u32 = 1024;
/// The most reply bytes that a client may have outstanding, estimated from the size of its last replies.
const WINDOW_BYTES: usize = 16 << 20;

/// The progress of the script lookup for a client's deferred EVALSHA.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Search {
    #[default]
    None,
    Running,
    Done,
}

/// The progress of a question to a node or another proxy, on which a client's deferred request depends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Inquiry {
    #[default]
    None,
    Running,
    Answered {
        is_yes: bool,
    },
}

/// One connection of a client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) token: Token,
    /// The CLIENT ID, unique in the instance.
    pub(crate) id: u64,
    pub(crate) peer: Address,
    pub(crate) local: Address,
    pub(crate) parser: RequestParser,
    pub(crate) replies: Replies,
    pub(crate) flow: Flow,
    pub(crate) session: Session,
    /// The profile whose links the client's requests use. Derived from `session`.
    pub(crate) profile: ProfileId,
    /// A request that begins when all earlier requests are answered.
    pub(crate) deferred: Option<Vec<u8>>,
    /// Between MULTI and EXEC.
    pub(crate) transaction: Option<Box<Transaction>>,
    /// During an EXEC that takes several requests.
    pub(crate) sequence: Option<Box<Sequence>>,
    pub(crate) watch: Option<Box<Watch>>,
    /// The log positions that the client has seen, if replicas answer reads.
    pub(crate) reading: ReadState,
    pub(crate) subscriptions: Option<Box<Subscriptions>>,
    /// Set by CLIENT TRACKING ON.
    pub(crate) tracking: Option<Box<Tracking>>,
    /// Former profiles of the client, whose links still deliver invalidations for keys that it read on them.
    pub(crate) former_keys: Vec<Key>,
    /// The client's dedicated links.
    pub(crate) links: Vec<LinkId>,
}

/// Flow control: whether the next request of a client may be processed.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    /// How many requests may be in flight at once.
    window: u32,
    /// The router's epoch when the requests in flight were sent. If the epoch changes, the client waits for their replies.
    /// Otherwise a request could overtake an earlier request that must be retried elsewhere.
    pub(crate) map_epoch: u64,
    /// The next request begins when all earlier requests are answered.
    pub(crate) must_settle: bool,
    /// The client waits for an event that may never come (BLPOP).
    pub(crate) is_blocked: bool,
    /// The timeout of the latest blocking command, on the clock of the worker. `None`: no timeout.
    pub(crate) waits_until_ms: Option<u64>,
    /// When that command began, on the same clock.
    pub(crate) waits_since_ms: u64,
    /// The number and the bytes of that command.
    pub(crate) wait_request: (u64, Vec<u8>),
    /// A handover has ended the wait. Unless the wait had a result, `wait_request` runs again.
    pub(crate) is_interrupted: bool,
    pub(crate) search: Search,
    pub(crate) inquiry: Inquiry,
    /// Where the requests in flight are that later requests may have to wait for (`proxy-order`).
    pub(crate) ordered: Keys,
    /// Like `ordered`, without the pushes.
    pub(crate) written: Keys,
    /// Requests that are sent when all other requests are answered.
    pub(crate) batch: Option<Box<Batch>>,
    /// How many cached reads in a row went to the shards, because earlier requests were in flight.
    pub(crate) cache_bypasses: u8,
    /// The shard and time of the client's latest message that a subscriber at several shards may not have yet.
    pub(crate) unconfirmed: Option<(ShardId, u64)>,
    /// Which slots the requests in flight may touch, besides moving slots. Noted only during a slot move.
    pub(crate) reach: Option<Reach>,
    /// The client has filled the queue of a slow shard, and continues when that queue is shorter.
    pub(crate) waits_for_link: bool,
    /// The client has left too much output unread, and continues when it has read that output.
    pub(crate) is_unread: bool,
    /// How many bytes were unread when the client last read, and the time of that read.
    pub(crate) last_read: (usize, u64),
    /// The client reads only after sending its whole pipeline, so its requests continue although much output is unread.
    pub(crate) reads_later: bool,
    /// The client gets no more replies.
    pub(crate) is_mute: bool,
    /// When the client's input was last processed: the low 32 bits of the worker's clock in microseconds.
    pub(crate) read_us: u32,
    /// There may be input that was not processed.
    pub(crate) is_stopped: bool,
    /// The client is in the list of ready clients.
    pub(crate) is_listed: bool,
    /// The client has closed its sending side. The proxy closes the connection when everything is answered.
    pub(crate) has_ended: bool,
    /// When the proxy began to close the client. The connection ends when the replies so far are sent.
    pub(crate) leaving_ms: Option<u64>,
    /// When the client's output first exceeded the soft limit.
    pub(crate) over_soft_limit_ms: Option<u64>,
}

/// The state that is set by connection commands such as AUTH, SELECT and CLIENT.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) user: Arc<User>,
    /// The client has authenticated as `user`.
    pub(crate) has_logged_in: bool,
    /// The client has logged in, or no password is required.
    pub(crate) is_authenticated: bool,
    pub(crate) db: u16,
    pub(crate) protocol: Protocol,
    pub(crate) name: Vec<u8>,
    pub(crate) library_name: Vec<u8>,
    pub(crate) library_version: Vec<u8>,
    pub(crate) reply_mode: ReplyMode,
    pub(crate) no_evict: bool,
    pub(crate) no_touch: bool,
    /// The client has sent SCRIPT DEBUG, so no script may run.
    pub(crate) wants_debugger: bool,
    pub(crate) connected_at: UnixMs,
    /// When the last bytes came, on the clock of the worker.
    pub(crate) active_ms: u64,
    pub(crate) last_command: Option<&'static CommandSpec>,
    pub(crate) commands: u64,
    pub(crate) received_bytes: u64,
    /// CLIENT CAPA REDIRECT. A proxy never redirects, so only CLIENT LIST uses this flag.
    pub(crate) follows_redirects: bool,
}

impl Flow {
    pub(crate) fn new(map_epoch: u64) -> Flow {
        Flow { window: WINDOW_FIRST, map_epoch, ..Flow::default() }
    }

    /// Adjusts the number of requests that may be in flight to the size of a reply.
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
    /// A new connection has the default user, and is logged in if that user needs no password.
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
            commands: 0,
            received_bytes: 0,
            follows_redirects: false,
        }
    }

    /// The client has authenticated as `user`.
    pub(crate) fn log_in(&mut self, user: &Arc<User>) {
        self.user = Arc::clone(user);
        self.has_logged_in = true;
        self.is_authenticated = true;
    }

    pub(crate) fn check(
        &self,
        spec: &CommandSpec,
        args: &catalog::Args<'_>,
    ) -> Result<(), acl::Denial> {
        acl::check(&self.user, Some(self.db), spec, args)
    }

    /// Returns to the state of a fresh connection, but keeps the counters and the facts about the client library.
    pub(crate) fn reset(&mut self, acl: &Acl) {
        let fresh = Session::new(acl, self.connected_at, self.active_ms);
        let library_name = mem::take(&mut self.library_name);
        let library_version = mem::take(&mut self.library_version);
        let Session { commands, received_bytes, follows_redirects, .. } = *self;
        *self = Session {
            library_name,
            library_version,
            commands,
            received_bytes,
            follows_redirects,
            ..fresh
        };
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
        // For metrics, an unknown command counts in the class of the previous command.
        let begun = Begun::new(self.session.last_command, self.flow.read_us);
        Recipient::Client { token: self.token, number: self.replies.ask(), is_silent, begun }
    }

    /// Begins work that the client has not requested, and that ends without a reply. Later requests wait for that work.
    pub(crate) fn begin_silent(&mut self) -> Recipient {
        self.settle();
        let begun = Begun::new(None, self.flow.read_us);
        Recipient::Client { token: self.token, number: self.replies.ask(), is_silent: true, begun }
    }

    /// Whether the next request may be processed. `map_epoch` is the current epoch of the router.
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

    /// Whether the proxy has parsed requests of the client that are not sent yet.
    pub(crate) fn is_held(&self) -> bool {
        self.deferred.is_some() || self.flow.batch.is_some()
    }

    /// Defers a request until the returned recipient has an answer.
    pub(crate) fn inquire(&mut self, request: &[u8]) -> Recipient {
        (self.deferred, self.flow.inquiry) = (Some(request.to_vec()), Inquiry::Running);
        Recipient::Inquiry(self.token)
    }

    /// The key of the profile that the session needs now.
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

    /// Stops the client's input until all of its requests are answered.
    pub(crate) fn settle(&mut self) {
        self.flow.must_settle = true;
        // The next reply puts the client back on the ready list.
        self.flow.is_stopped = true;
    }

    /// Whether the client is in no special state, so that only the command decides how a request is dispatched.
    #[inline]
    pub(crate) fn is_plain(&self) -> bool {
        self.session.is_authenticated
            && self.transaction.is_none()
            && self.subscriptions.is_none()
            && self.tracking.is_none()
            && !self.session.wants_debugger
    }

    /// The flags for CLIENT LIST: one letter for each state, `N` for none.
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

    /// The client as a part of a census.
    pub(crate) fn census(&self) -> Census {
        Census {
            subscribed: self.is_subscribed().into(),
            tracking: self.tracking.is_some().into(),
            watching: self.watch.is_some().into(),
            ..Census::default()
        }
    }

    /// Whether the client waits for an event or for replicas, possibly for ever.
    pub(crate) fn is_waiting(&self) -> bool {
        let command = self.session.last_command.map_or("", |spec| spec.name);
        let is_counting = matches!(command, "wait" | "waitaof");
        self.replies.due() > 0 && (self.flow.is_blocked || is_counting)
    }
}

/// The unsent bytes that count toward `client-output-buffer-limit`. For a subscriber, only the bytes in `omem` count.
pub(crate) fn counted_output(unsent: usize, is_subscribed: bool) -> u64 {
    if is_subscribed { unsent.saturating_sub(FIRST_BYTES) as u64 } else { unsent as u64 }
}

/// How much output a client may leave unread.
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
