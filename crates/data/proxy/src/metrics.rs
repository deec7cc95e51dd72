//! What a proxy counts for charts and alarms: `POLLUX METRICS`, with the names of [`base::metric`].
//!
//! ```text
//!   request --Begun { class, time }--> its recipient --> reply: one subtraction, and one more in a bucket
//!   Counts of a worker --a copy in each beat--> Hub --sum--> agent's port
//! ```
//!
//! Times are those of turns: what a worker itself takes for a request within a turn does not count.

use std::num::NonZeroU32;

use base::metric::{Class, Durations, Figures};
use catalog::{CommandSpec, Flag};
use protocol::proxied::{Census, ConnectionCounts};

/// What is remembered of a request until its reply is there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Begun {
    class: Class,
    /// Microseconds on the clock of the worker, without what is above 32 bits. `None`: how long it takes says nothing, as it may
    /// wait for an event.
    at_us: Option<NonZeroU32>,
}

impl Begun {
    #[inline]
    pub(crate) fn new(spec: Option<&CommandSpec>, now_us: u32) -> Begun {
        let class = spec.map_or(Class::Other, CommandSpec::class);
        let may_wait = spec.is_some_and(|spec| spec.has(Flag::Blocking));
        Begun { class, at_us: NonZeroU32::new(now_us).filter(|_| !may_wait) }
    }
}

/// The counters of one worker.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counts {
    /// How long commands took, by class.
    durations: [Durations; Class::ALL.len()],
    /// Commands whose time is not known.
    untimed: [u64; Class::ALL.len()],
    errors: u64,
    pub(crate) connections: u64,
    /// Connections refused because of `maxclients`.
    pub(crate) connections_rejected: u64,
    /// Connections refused by access rules and protected mode.
    pub(crate) connections_denied: u64,
    /// Clients closed because of `client-query-buffer-limit`.
    pub(crate) query_limit_closed: u64,
    /// Clients closed because they left too much output unread.
    pub(crate) output_limit_closed: u64,
    pub(crate) authentication_failures: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    /// Of all clients, as the last walk through them has found.
    walked: Walked,
    /// Of those that the present walk has come to.
    walking: Walked,
}

#[derive(Clone, Copy, Debug, Default)]
struct Walked {
    bytes: u64,
    blocked: u64,
    census: Census,
}

impl Counts {
    /// A client gets its reply.
    #[inline]
    pub(crate) fn note_reply(&mut self, begun: Begun, now_us: u32, reply: &[u8]) {
        let class = begun.class.index();
        match begun.at_us {
            Some(at_us) => {
                self.durations[class].add(now_us.wrapping_sub(at_us.get()).into(), 1);
            }
            None => self.untimed[class] += 1,
        }
        self.errors += u64::from(reply.first() == Some(&b'-'));
        self.bytes_out += reply.len() as u64;
    }

    /// The walk through all clients has come to one that takes `bytes` of memory.
    pub(crate) fn walk(&mut self, bytes: u64, is_blocked: bool, census: Census) {
        self.walking.census = self.walking.census + census;
        self.walking.bytes += bytes;
        self.walking.blocked += u64::from(is_blocked);
    }

    pub(crate) fn end_walk(&mut self) {
        self.walked = std::mem::take(&mut self.walking);
    }

    /// The clients in special states, as of the last walk.
    pub(crate) fn census(&self) -> Census {
        self.walked.census
    }

    pub(crate) fn recount(&mut self, clients: impl Iterator<Item = Census>) {
        self.walked.census = clients.fold(Census::default(), |sum, client| sum + client);
    }

    pub(crate) fn of_connections(&self) -> ConnectionCounts {
        let refused = self.connections_rejected + self.connections_denied;
        [self.connections, refused, self.query_limit_closed, self.output_limit_closed]
    }

    pub(crate) fn add(&mut self, other: &Counts) {
        self.walked.census = self.walked.census + other.walked.census;
        for (sum, durations) in self.durations.iter_mut().zip(&other.durations) {
            sum.add_all(durations);
        }
        for (sum, untimed) in self.untimed.iter_mut().zip(other.untimed) {
            *sum += untimed;
        }
        for (sum, count) in [
            (&mut self.errors, other.errors),
            (&mut self.connections, other.connections),
            (&mut self.connections_rejected, other.connections_rejected),
            (&mut self.connections_denied, other.connections_denied),
            (&mut self.query_limit_closed, other.query_limit_closed),
            (&mut self.output_limit_closed, other.output_limit_closed),
            (&mut self.authentication_failures, other.authentication_failures),
            (&mut self.bytes_in, other.bytes_in),
            (&mut self.bytes_out, other.bytes_out),
            (&mut self.walked.bytes, other.walked.bytes),
            (&mut self.walked.blocked, other.walked.blocked),
        ] {
            *sum += count;
        }
    }

    /// The counters by name, together with the number of clients and its limit.
    pub(crate) fn metrics(&self, clients: u64, clients_limit: u64) -> Figures {
        let mut metrics = Figures::default();
        for class in Class::ALL {
            let durations = &self.durations[class.index()];
            metrics.put(class.commands(), durations.count() + self.untimed[class.index()]);
            metrics.put_durations(class.latency(), durations);
        }
        for (name, value) in [
            ("errors", self.errors),
            ("clients", clients),
            ("clients_limit", clients_limit),
            ("clients_blocked", self.walked.blocked),
            ("clients_memory_bytes", self.walked.bytes),
            ("connections", self.connections),
            ("connections_rejected", self.connections_rejected),
            ("connections_denied", self.connections_denied),
            ("authentication_failures", self.authentication_failures),
            ("bytes_in", self.bytes_in),
            ("bytes_out", self.bytes_out),
        ] {
            metrics.put(name, value);
        }
        metrics
    }
}

#[cfg(test)]
mod tests {
    use base::metric::{Kind, METRICS};

    use super::*;

    fn begun(name: &str, now_us: u32) -> Begun {
        Begun::new(catalog::find(name.as_bytes()), now_us)
    }

    #[test]
    fn a_command_counts_once_with_its_class_and_time() {
        let mut counts = Counts::default();
        counts.note_reply(begun("get", 100), 350, b"$1\r\na\r\n");
        // The clock has begun again at 0.
        counts.note_reply(begun("get", u32::MAX - 99), 150, b"$-1\r\n");
        counts.note_reply(begun("blpop", 1), u32::MAX, b"*-1\r\n");
        counts.note_reply(Begun::new(None, 7), 7, b"-ERR no\r\n");
        let mut expect = Durations::default();
        expect.add(250, 2);
        assert_eq!(counts.durations[Class::Read.index()], expect);
        let commands =
            |class: Class| counts.durations[class.index()].count() + counts.untimed[class.index()];
        assert_eq!(Class::ALL.map(commands), [2, 1, 1]);
        assert_eq!((counts.errors, counts.bytes_out), (1, 26));
    }

    #[test]
    fn the_figures_are_those_of_proxies() {
        let metrics = Counts::default().metrics(0, 0);
        // The agent of the host adds these.
        let from_outside = ["memory_resident_bytes", "cpu_us", "open_files", "open_files_limit"];
        for metric in METRICS.iter().filter(|metric| metric.of.contains('p')) {
            let is_own = metric.kind != Kind::Histogram && !from_outside.contains(&metric.name);
            assert_eq!(metrics.by_name().contains_key(metric.name), is_own, "{}", metric.name);
        }
    }
}
