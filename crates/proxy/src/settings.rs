//! What the instance wants of its proxies: parameters of redis.conf and users, in the form that is acted upon.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use acl::Acl;
use base::duration::parse_ms;
use base::limits::{BULK_BYTES_DEFAULT, DATABASES_MAX};
use base::number::parse_memory;
use net::{Backend, Pace};

use crate::order::ProxyOrder;
use crate::tls::Tls;

/// Worker threads unless `proxy-threads` says otherwise, on a host with as many cores.
const THREADS_DEFAULT_MAX: usize = 4;
pub(crate) const THREADS_MAX: usize = 64;

/// Names are those of redis.conf where there is one.
#[derive(Debug)]
pub(crate) struct Settings {
    /// The agent has said them.
    pub(crate) is_told: bool,
    /// Of parameters and users, as the config servers count.
    pub(crate) version: u64,
    /// Where clients reach the proxy.
    pub(crate) listen: SocketAddr,
    /// `tls-port`; `None`: it is 0.
    pub(crate) tls: Option<Tls>,
    /// `port 0`: there alone.
    pub(crate) is_tls_only: bool,
    pub(crate) acl: Acl,
    pub(crate) maxclients: u64,
    /// `client-bytes-per-second`, of all workers together; `None`: there is no bound.
    pub(crate) pace: Option<Arc<Pace>>,
    /// Idle clients are closed after this; zero: never.
    pub(crate) timeout: Duration,
    /// Without a password only clients of this machine are let in.
    pub(crate) is_protected: bool,
    pub(crate) databases: u16,
    /// `proto-max-bulk-len`
    pub(crate) bulk_bytes_max: usize,
    /// `client-query-buffer-limit`
    pub(crate) request_bytes_max: usize,
    pub(crate) replies: OutputLimit,
    pub(crate) messages: OutputLimit,
    pub(crate) keepalive: Duration,
    pub(crate) backlog: u32,
    /// `cross-slot-transactions`: the commands of a transaction may run at several shards, not as one.
    pub(crate) splits_transactions: bool,
    pub(crate) replica_reads: ReplicaReads,
    /// `proxy-threads`: how many workers take new clients.
    pub(crate) threads: usize,
    /// `net`, for workers that begin.
    pub(crate) backend: Backend,
}

/// How much a client may leave unread: a class of `client-output-buffer-limit`. Zero turns a bound off.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct OutputLimit {
    /// Closed at once above this (bytes).
    pub(crate) hard_bytes: u64,
    /// Closed when above this (bytes) for `soft_ms` without interruption.
    pub(crate) soft_bytes: u64,
    pub(crate) soft_ms: u64,
}

/// Who answers reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReplicaReads {
    /// `read-replicas`: not the masters alone.
    pub(crate) are_on: bool,
    /// `read-replicas-max-lag`: what the master had this long ago is there, ms.
    pub(crate) lag_ms_max: u64,
    /// `read-replicas-weight-master`: its share, where each replica has 1.
    pub(crate) master_weight: usize,
}

impl OutputLimit {
    /// For who has not logged in: replies to commands that are refused are small.
    pub(crate) const STRANGER: OutputLimit =
        OutputLimit { hard_bytes: 17 << 10, soft_bytes: 0, soft_ms: 0 };
}

impl Settings {
    /// Before there was an order.
    pub(crate) fn none() -> Settings {
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let order =
            ProxyOrder { listen, params: BTreeMap::new(), users: BTreeMap::new(), settings: 0 };
        Settings { is_told: false, ..Settings::of(&order).0 }
    }

    /// The settings of an order, and the problems in it. A value that cannot be used is replaced by its default.
    pub(crate) fn of(order: &ProxyOrder) -> (Settings, Vec<String>) {
        let mut params = Params { values: &order.params, problems: Vec::new() };
        let opens_channels = params.text("acl-pubsub-default") == Some("allchannels");
        let requirepass = params.text("requirepass").unwrap_or_default();
        let (users, wrong) = acl::users_of_instance(&order.users, requirepass, opens_channels);
        let mut acl = Acl::default();
        for user in users {
            acl.insert(Arc::new(user));
        }
        let (tls, is_tls_only) = params.tls(order.listen);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let [replies, messages] = params.output_limits();
        let settings = Settings {
            is_told: true,
            version: order.settings,
            listen: order.listen,
            tls,
            is_tls_only,
            acl,
            maxclients: params.number("maxclients", 10_000),
            pace: Pace::new(params.bytes("client-bytes-per-second", 0) as u64),
            timeout: Duration::from_secs(params.number("timeout", 0)),
            is_protected: params.is_on("protected-mode", true),
            databases: params.number("databases", 16).clamp(1, DATABASES_MAX),
            bulk_bytes_max: params.bytes("proto-max-bulk-len", BULK_BYTES_DEFAULT),
            request_bytes_max: params.bytes("client-query-buffer-limit", 1 << 30),
            replies,
            messages,
            keepalive: Duration::from_secs(params.number("tcp-keepalive", 300)),
            backlog: params.number("tcp-backlog", 511),
            splits_transactions: params.is_on("cross-slot-transactions", false),
            replica_reads: ReplicaReads {
                are_on: params.is_on("read-replicas", false),
                lag_ms_max: params.read("read-replicas-max-lag", 1000, parse_ms),
                master_weight: params.number("read-replicas-weight-master", 1),
            },
            threads: match params.number("proxy-threads", 0_usize) {
                0 => cores.min(THREADS_DEFAULT_MAX),
                threads => threads.min(THREADS_MAX),
            },
            backend: params.read("net", Backend::Auto, Backend::parse),
        };
        let problems = wrong.into_iter().chain(params.problems).collect();
        (settings, problems)
    }
}

/// Parameters by name, and what was wrong with those that were asked for.
struct Params<'a> {
    values: &'a BTreeMap<String, String>,
    problems: Vec<String>,
}

impl<'a> Params<'a> {
    fn text(&self, name: &str) -> Option<&'a str> {
        self.values.get(name).map(String::as_str)
    }

    /// What `read` makes of a value that is there; else, and if it makes nothing, `default`.
    fn read<T>(&mut self, name: &str, default: T, read: impl Fn(&str) -> Option<T>) -> T {
        let Some(text) = self.text(name) else { return default };
        read(text).unwrap_or_else(|| {
            self.problems.push(format!("'{name}' has no such value: {text}"));
            default
        })
    }

    fn number<T: FromStr>(&mut self, name: &str, default: T) -> T {
        self.read(name, default, |text| text.parse().ok())
    }

    fn bytes(&mut self, name: &str, default: usize) -> usize {
        self.read(name, default, |text| parse_memory(text).and_then(|n| usize::try_from(n).ok()))
    }

    fn is_on(&mut self, name: &str, default: bool) -> bool {
        self.read(name, default, |text| match text.to_ascii_lowercase().as_str() {
            "yes" => Some(true),
            "no" => Some(false),
            _ => None,
        })
    }

    /// Where clients are served with TLS, and whether that is the only way.
    fn tls(&mut self, listen: SocketAddr) -> (Option<Tls>, bool) {
        let port = self.number("tls-port", 0_u16);
        if port == 0 {
            return (None, false);
        }
        let is_alone = self.text("port") == Some("0");
        if port == listen.port() && !is_alone {
            let text =
                "'tls-port' is the port of the endpoint, which is without TLS unless 'port' is 0";
            self.problems.push(text.to_owned());
            return (None, false);
        }
        let address = SocketAddr::new(listen.ip(), port);
        let tls = Tls::read(address, |name| self.text(name).unwrap_or_default());
        (Some(tls), is_alone)
    }

    /// Those of normal clients and of subscribers.
    fn output_limits(&mut self) -> [OutputLimit; 2] {
        let messages = OutputLimit { hard_bytes: 32 << 20, soft_bytes: 8 << 20, soft_ms: 60_000 };
        let defaults = [OutputLimit::default(), messages];
        self.read("client-output-buffer-limit", defaults, |text| {
            let words: Vec<&str> = text.split_ascii_whitespace().collect();
            let mut limits = defaults;
            for (name, limit) in ["normal", "pubsub"].into_iter().zip(&mut limits) {
                let Some(at) = words.iter().position(|word| word.eq_ignore_ascii_case(name)) else {
                    continue;
                };
                let number = |offset: usize| words.get(at + offset).and_then(|n| parse_memory(n));
                *limit = OutputLimit {
                    hard_bytes: number(1)?,
                    soft_bytes: number(2)?,
                    soft_ms: number(3)?.saturating_mul(1000),
                };
            }
            Some(limits)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(params: &[(&str, &str)]) -> (Settings, Vec<String>) {
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Settings::of(&ProxyOrder {
            listen: "127.0.0.1:6379".parse().unwrap(),
            params: params.iter().map(own).collect(),
            users: BTreeMap::new(),
            settings: 7,
        })
    }

    #[test]
    fn parameters_are_those_of_redis_conf() {
        let (settings, problems) = settings(&[
            ("maxclients", "5"),
            ("protected-mode", "no"),
            ("proto-max-bulk-len", "1mb"),
            ("client-output-buffer-limit", "normal 0 0 0 slave 1 1 1 pubsub 2mb 1024 9"),
            ("proxy-threads", "3"),
            ("net", "epoll"),
            ("client-bytes-per-second", "1mb"),
            ("requirepass", "x"),
            ("read-replicas", "yes"),
            ("read-replicas-max-lag", "2s"),
        ]);
        assert_eq!((settings.version, settings.maxclients, settings.threads), (7, 5, 3));
        assert_eq!((settings.is_protected, settings.bulk_bytes_max), (false, 1 << 20));
        assert!(settings.pace.is_some());
        assert_eq!(settings.backend, Backend::Epoll);
        assert_eq!(settings.replies, OutputLimit::default());
        let messages = OutputLimit { hard_bytes: 2 << 20, soft_bytes: 1024, soft_ms: 9000 };
        assert_eq!(settings.messages, messages);
        let replica_reads = ReplicaReads { are_on: true, lag_ms_max: 2000, master_weight: 1 };
        assert_eq!(settings.replica_reads, replica_reads);
        assert!(!settings.acl.is_open() && problems.is_empty(), "{problems:?}");
    }

    #[test]
    fn tls_has_a_port_of_its_own() {
        let ports = |params: &[(&str, &str)]| {
            let (settings, problems) = settings(params);
            let port = settings.tls.map(|tls| (tls.address.port(), tls.trouble.is_some()));
            (port, settings.is_tls_only, problems.len())
        };
        assert_eq!(ports(&[("tls-port", "0"), ("port", "0")]), (None, false, 0));
        // There is no certificate.
        assert_eq!(ports(&[("tls-port", "6380")]), (Some((6380, true)), false, 0));
        assert_eq!(ports(&[("tls-port", "6379")]), (None, false, 1));
        let alone = [("tls-port", "6379"), ("port", "0")];
        assert_eq!(ports(&alone), (Some((6379, true)), true, 0));
    }

    #[test]
    fn what_cannot_be_followed_is_told() {
        let (settings, problems) = settings(&[("maxclients", "many"), ("timeout", "1")]);
        assert_eq!((settings.maxclients, settings.timeout.as_secs()), (10_000, 1));
        assert_eq!(problems, ["'maxclients' has no such value: many"]);
    }
}
