//! What the instance wants of its proxies: parameters of redis.conf and users, in the form that is acted upon.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use acl::Acl;
use base::{ProxyId, RedisVersion};
use net::{Backend, Pace};
use protocol::memory::ClientBound;
use protocol::message::ProxyOrder;
use protocol::parameters::{self, Values};

use crate::tls::Tls;

/// Worker threads for few shards, on a host with as many cores.
const THREADS_DEFAULT: usize = 4;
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
    /// `bind -ADDRESS`: the address is routed. The host gets it only while a proxy listens there.
    pub(crate) is_routed: bool,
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
    pub(crate) redis_version: RedisVersion,
    pub(crate) availability_zone: String,
    /// `tls-auth-clients-user CN`
    pub(crate) logs_in_by_certificate: bool,
    /// `tls-auto-reload-interval`; zero: never.
    pub(crate) tls_reload: Duration,
    /// `proto-max-bulk-len`
    pub(crate) bulk_bytes_max: usize,
    /// `client-query-buffer-limit`
    pub(crate) request_bytes_max: usize,
    pub(crate) replies: OutputLimit,
    pub(crate) messages: OutputLimit,
    /// `maxmemory-clients auto`, for each worker.
    pub(crate) client_bound: Option<ClientBound>,
    pub(crate) keepalive: Duration,
    pub(crate) backlog: u32,
    pub(crate) cross_slot: CrossSlot,
    pub(crate) keep_together: base::KeyGroups,
    /// `lua-memory-limit`
    pub(crate) lua_bytes_max: usize,
    /// `lua-enable-deprecated-api`
    pub(crate) lua_offers_deprecated: bool,
    pub(crate) replica_reads: ReplicaReads,
    pub(crate) order: Order,
    pub(crate) disconnects_on_failure: bool,
    /// `proxy-cache-bytes`, of all workers together.
    pub(crate) cache_bytes: usize,
    /// `proxy-threads`; 0: see [`Settings::threads`].
    threads: usize,
    cores: usize,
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

/// `proxy-order`: which commands wait for the earlier commands of their connection at other shards. The weakest order is first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Order {
    Shard,
    DataFirst,
    Wakeups,
    Full,
}

/// `cross-slot-transactions`: how a transaction with keys in several slots runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CrossSlot {
    Refused,
    /// Each shard runs its commands by itself.
    InPieces,
    Atomic,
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

impl From<parameters::OutputLimit> for OutputLimit {
    fn from(limit: parameters::OutputLimit) -> OutputLimit {
        let parameters::OutputLimit { hard_bytes, soft_bytes, soft_seconds } = limit;
        OutputLimit { hard_bytes, soft_bytes, soft_ms: soft_seconds.saturating_mul(1000) }
    }
}

/// An order with these parameters, no users and a free port on loopback.
pub(crate) fn plain_order(params: BTreeMap<String, String>) -> ProxyOrder {
    let listen = SocketAddr::from(([127, 0, 0, 1], 0));
    let (instance, users) = (String::new(), BTreeMap::new());
    ProxyOrder { proxy: ProxyId(0), instance, listen, params, users, settings: 0 }
}

impl Settings {
    /// How many workers take new clients. By default each shard gets a worker, as long as half of the cores are left for nodes.
    pub(crate) fn threads(&self, shards: usize) -> usize {
        let default = self.cores.min(THREADS_DEFAULT).max(shards.min(self.cores / 2));
        THREADS_MAX.min(if self.threads == 0 { default } else { self.threads })
    }

    /// Before there was an order.
    pub(crate) fn none() -> Settings {
        Settings { is_told: false, ..Settings::of(&plain_order(BTreeMap::new())).0 }
    }

    /// The settings of an order, and the problems in it. A value that cannot be used is replaced by its default.
    pub(crate) fn of(order: &ProxyOrder) -> (Settings, Vec<String>) {
        // Unknown parameters are skipped here, because the nodes report them.
        let known = order.params.iter().filter(|(name, _)| parameters::known_name(name).is_some());
        let (values, mut problems) = Values::with(known);
        let opens_channels = values.text("acl-pubsub-default") == "allchannels";
        let requirepass = values.text("requirepass");
        let (users, wrong) = acl::users_of_instance(&order.users, requirepass, opens_channels);
        let mut acl = Acl::default();
        for user in users {
            acl.insert(Arc::new(user));
        }
        let (tls, is_tls_only) = tls(&values, order.listen, &mut problems);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let [replies, _, messages] = values.output_limits().map(OutputLimit::from);
        let settings = Settings {
            is_told: true,
            version: order.settings,
            listen: order.listen,
            is_routed: values.text("bind") == format!("-{}", order.listen.ip()),
            tls,
            is_tls_only,
            acl,
            maxclients: values.number("maxclients"),
            pace: Pace::new(values.number("client-bytes-per-second")),
            timeout: Duration::from_secs(values.number("timeout")),
            is_protected: values.is_on("protected-mode"),
            databases: values.number("databases"),
            redis_version: values.redis_version().unwrap_or(RedisVersion::BASELINE),
            availability_zone: values.text("availability-zone").to_owned(),
            logs_in_by_certificate: values.text("tls-auth-clients-user") != "off",
            tls_reload: Duration::from_secs(values.number("tls-auto-reload-interval")),
            bulk_bytes_max: values.number("proto-max-bulk-len"),
            request_bytes_max: values.number("client-query-buffer-limit"),
            replies,
            messages,
            client_bound: values.client_bound(),
            keepalive: Duration::from_secs(values.number("tcp-keepalive")),
            backlog: values.number("tcp-backlog"),
            cross_slot: match values.text(parameters::CROSS_SLOT_TRANSACTIONS) {
                "atomic" => CrossSlot::Atomic,
                "yes" => CrossSlot::InPieces,
                _ => CrossSlot::Refused,
            },
            keep_together: values.key_groups(),
            lua_bytes_max: values.number("lua-memory-limit"),
            lua_offers_deprecated: values.is_on("lua-enable-deprecated-api"),
            order: match values.text("proxy-order") {
                "shard" => Order::Shard,
                "data-first" => Order::DataFirst,
                "full" => Order::Full,
                _ => Order::Wakeups,
            },
            disconnects_on_failure: values.is_on("proxy-disconnect-on-failure"),
            cache_bytes: values.number("proxy-cache-bytes"),
            replica_reads: ReplicaReads {
                are_on: values.is_on("read-replicas"),
                lag_ms_max: values.number("read-replicas-max-lag"),
                master_weight: values.number("read-replicas-weight-master"),
            },
            threads: values.number("proxy-threads"),
            cores,
            backend: Backend::parse(values.text("net")).expect("the table lists these names"),
        };
        (settings, wrong.into_iter().chain(problems).collect())
    }
}

/// The address for TLS clients, and whether clients must use TLS.
fn tls(values: &Values, listen: SocketAddr, problems: &mut Vec<String>) -> (Option<Tls>, bool) {
    let port: u16 = values.number("tls-port");
    if port == 0 {
        return (None, false);
    }
    let is_only_port = values.text("port") == "0" || values.is_on("tls-required");
    if port == listen.port() && !is_only_port {
        let text =
            "'tls-port' is the port of the endpoint, which is without TLS unless 'port' is 0";
        problems.push(text.to_owned());
        return (None, false);
    }
    let address = SocketAddr::new(listen.ip(), port);
    (Some(Tls::read(address, |name| values.text(name))), is_only_port)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(params: &[(&str, &str)]) -> (Settings, Vec<String>) {
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Settings::of(&ProxyOrder {
            listen: "127.0.0.1:6379".parse().unwrap(),
            settings: 7,
            ..plain_order(params.iter().map(own).collect())
        })
    }

    #[test]
    fn threads_follow_cores_and_shards() {
        for (cores, shards, threads) in
            [(2, 16, 2), (8, 1, 4), (32, 8, 8), (32, 64, 16), (256, 99, 64)]
        {
            assert_eq!(Settings { cores, ..Settings::none() }.threads(shards), threads);
        }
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
        let required = [("tls-port", "6380"), ("tls-required", "yes")];
        assert_eq!(ports(&required), (Some((6380, true)), true, 0));
        let alone = [("tls-port", "6379"), ("port", "0")];
        assert_eq!(ports(&alone), (Some((6379, true)), true, 0));
    }

    #[test]
    fn what_cannot_be_followed_is_told() {
        let (settings, problems) =
            settings(&[("maxclients", "many"), ("timeout", "1"), ("newer", "1")]);
        assert_eq!((settings.maxclients, settings.timeout.as_secs()), (10_000, 1));
        assert_eq!(problems, ["'maxclients': argument couldn't be parsed into an integer"]);
    }
}
