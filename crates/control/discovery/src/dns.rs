//! An authoritative DNS server for one zone, for clients that can only be given a host name.
//!
//! | name | answers |
//! |---|---|
//! | `NAME.zone` | address of the master, or those of all proxies that serve (A, AAAA) |
//! | `replicas.NAME.zone`, `node-2.NAME.zone` | addresses of the replicas that can be read from, or of one |
//! | `_redis._tcp.NAME.zone`, `_redis._tcp.replicas.NAME.zone` | the same with ports (SRV) |
//! | `NAME.global.zone`, also after `writable.` and `lag-MS.` | addresses of a healthy region of a global instance (regions.rs) |
//! | `zone`, `ns1.config.zone` | SOA, NS; the config servers themselves |
//!
//! All records have a TTL of one second. A server whose state is unconfirmed answers only for instances that still
//! serve (probe.rs). For other names it answers `SERVFAIL`, so that the client asks the next server. Queries about
//! other zones are refused: this server is not a resolver.
//!
//! All input is untrusted. A query gets one response of bounded size. Other messages get none, so two servers never
//! answer each other in a loop.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use api::GlobalStatus;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{NS, SOA, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use perimeter::inbound::TaskLimit;
use planner::state::State;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;

use crate::freshness::Freshness;
use crate::options::DnsOptions;
use crate::regions::{self, Globals};
use crate::server::{ConfigServer, ServerId};
use crate::view::{self, Master, Replica};

/// How long responses may be cached, in seconds.
const TTL: u32 = 1;
/// The longest UDP response without EDNS, and with EDNS.
const PLAIN_BYTES_MAX: u16 = 512;
const UDP_BYTES_MAX: u16 = 1232;
/// The longest query: one name, and the client's EDNS options.
const QUERY_BYTES_MAX: usize = 4096;
/// The number of open TCP connections, and how long each may last.
const CONNECTIONS_MAX: usize = 64;
const CONNECTION_TIME: Duration = Duration::from_secs(10);
/// The pause after a failed `bind`, `accept` or `recv_from`.
const RETRY: Duration = Duration::from_secs(1);

/// The records of the requested type at a name, possibly none. `None`: the name does not exist.
type Found = Option<Vec<RData>>;

/// The data from which responses are built.
struct Records<'a> {
    zone: &'a Name,
    state: &'a State,
    servers: &'a BTreeMap<ServerId, String>,
    /// This server's own address.
    here: String,
    /// `Some`: the state may be outdated, so only instances that answered a probe are served.
    doubt: Option<Freshness>,
    /// `None`: the leader has not said lately which regions are healthy.
    globals: Option<Arc<[GlobalStatus]>>,
    /// A random number that selects the first of several addresses. Most clients connect to the first address.
    rotation: usize,
}

/// What the UDP socket and all TCP connections share.
struct Responder {
    server: Arc<dyn ConfigServer>,
    freshness: watch::Receiver<Freshness>,
    globals: watch::Receiver<Globals>,
    zone: Name,
    /// The address at which this server listens.
    here: IpAddr,
}

/// Serves DNS until the future is dropped.
pub(crate) async fn serve(
    server: Arc<dyn ConfigServer>,
    options: DnsOptions,
    freshness: watch::Receiver<Freshness>,
) {
    let zone = match Name::from_ascii(&options.zone) {
        Ok(mut zone) => {
            zone.set_fqdn(true);
            zone
        }
        Err(error) => return tracing::error!(zone = options.zone, %error, "no name of a zone"),
    };
    let (udp, tcp) = listen(options.listen).await;
    let (heard, globals) = watch::channel(Globals::default());
    let here = options.listen.ip();
    let responder = Arc::new(Responder { server, freshness, globals, zone, here });
    let ask = regions::ask_regularly(&*responder.server, heard);
    tokio::join!(serve_udp(&responder, &udp), serve_tcp(&responder, tcp), ask);
}

/// Retries until the port is free, like the Sentinel port.
async fn listen(address: SocketAddr) -> (UdpSocket, TcpListener) {
    let mut is_logged = false;
    loop {
        match (UdpSocket::bind(address).await, TcpListener::bind(address).await) {
            (Ok(udp), Ok(tcp)) => {
                tracing::info!(%address, "names are answered");
                return (udp, tcp);
            }
            (Err(error), _) | (_, Err(error)) if !is_logged => {
                tracing::error!(%address, %error, "cannot answer names; trying on");
                is_logged = true;
            }
            _ => {}
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn serve_udp(responder: &Responder, socket: &UdpSocket) {
    let mut buffer = [0_u8; QUERY_BYTES_MAX];
    loop {
        let (length, peer) = match socket.recv_from(&mut buffer).await {
            Ok(arrived) => arrived,
            Err(error) => {
                tracing::debug!(%error, "no question");
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        if let Some(answer) = responder.respond(&buffer[..length], true)
            && let Err(error) = socket.send_to(&answer, peer).await
        {
            tracing::debug!(%peer, %error, "not answered");
        }
    }
}

async fn serve_tcp(responder: &Arc<Responder>, listener: TcpListener) {
    let mut limit = TaskLimit::new(CONNECTIONS_MAX);
    let mut tasks = tokio::task::JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let responder = Arc::clone(responder);
                limit.add(tasks.spawn(async move {
                    let serving = serve_connection(&responder, stream);
                    // A slow client connects again.
                    drop(tokio::time::timeout(CONNECTION_TIME, serving).await);
                }));
            }
            Err(_) => tokio::time::sleep(RETRY).await,
        }
        while tasks.try_join_next().is_some() {}
    }
}

async fn serve_connection(responder: &Responder, mut stream: TcpStream) -> std::io::Result<()> {
    loop {
        let length: usize = stream.read_u16().await?.into();
        if length > QUERY_BYTES_MAX {
            return Ok(());
        }
        let mut query = vec![0; length];
        stream.read_exact(&mut query).await?;
        let Some(answer) = responder.respond(&query, false) else { return Ok(()) };
        let Ok(length) = u16::try_from(answer.len()) else { return Ok(()) };
        stream.write_u16(length).await?;
        stream.write_all(&answer).await?;
    }
}

impl Responder {
    /// `None`: the message is not a query.
    fn respond(&self, bytes: &[u8], is_udp: bool) -> Option<Vec<u8>> {
        let (state, servers, zone) = (self.server.state(), self.server.members(), &self.zone);
        let doubt =
            Some(self.freshness.borrow().clone()).filter(|freshness| freshness.age().is_none());
        let knows_any = doubt.as_ref().is_none_or(|freshness| !freshness.serving.is_empty());
        let (here, globals) = (self.here.to_string(), self.globals.borrow().fresh());
        // A counter would fall into step with clients that ask for A and AAAA in turn.
        let rotation = RandomState::new().hash_one(()) as usize;
        let records =
            Records { zone, state: &state, servers: &servers, here, doubt, globals, rotation };
        reply(bytes, knows_any.then_some(&records), zone, is_udp)
    }
}

/// The response to the message in `bytes`, truncated if it exceeds the size that the client accepts.
fn reply(
    bytes: &[u8],
    records: Option<&Records<'_>>,
    zone: &Name,
    is_udp: bool,
) -> Option<Vec<u8>> {
    let query = Message::from_vec(bytes).ok()?;
    if query.metadata.message_type != MessageType::Query {
        return None;
    }
    let bytes_max = match (is_udp, &query.edns) {
        (false, _) => u16::MAX,
        (true, Some(edns)) => edns.max_payload().clamp(PLAIN_BYTES_MAX, UDP_BYTES_MAX),
        (true, None) => PLAIN_BYTES_MAX,
    };
    let answer = answer(&query, records, zone);
    let fits = |bytes: &Vec<u8>| bytes.len() <= bytes_max.into();
    let whole = answer.to_vec().ok().filter(fits);
    whole.or_else(|| answer.truncate().to_vec().ok().filter(fits))
}

/// Answers from `records`. `None`: the state cannot be trusted, so the response is `SERVFAIL`.
fn answer(query: &Message, records: Option<&Records<'_>>, zone: &Name) -> Message {
    let mut answer = Message::response(query.metadata.id, query.metadata.op_code);
    answer.metadata.recursion_desired = query.metadata.recursion_desired;
    // A query has one question. A query with more is refused, and only its first question is echoed.
    answer.add_queries(query.queries.iter().take(1).cloned());
    if query.edns.is_some() {
        let mut edns = Edns::new();
        edns.set_max_payload(UDP_BYTES_MAX);
        answer.set_edns(edns);
    }
    answer.metadata.response_code = match (query.queries.as_slice(), records) {
        _ if query.metadata.op_code != OpCode::Query => ResponseCode::NotImp,
        ([question], _) if !zone.zone_of(question.name()) => ResponseCode::Refused,
        ([question], Some(records)) if records.can_answer(question) => {
            answer.metadata.authoritative = true;
            let found = records.look_up(question);
            let code = if found.is_some() { ResponseCode::NoError } else { ResponseCode::NXDomain };
            let record = |data| Record::from_rdata(question.name().clone(), TTL, data);
            answer.add_answers(found.unwrap_or_default().into_iter().map(record));
            if answer.answers.is_empty() {
                // The SOA record says how long the negative response may be cached.
                answer.add_authority(Record::from_rdata(zone.clone(), TTL, records.authority()));
            }
            code
        }
        ([_], _) => ResponseCode::ServFail,
        _ => ResponseCode::FormErr,
    };
    answer
}

impl Records<'_> {
    /// The labels of the question's name, without those of the zone.
    fn labels(&self, question: &Query) -> Vec<String> {
        let name = question.name().to_lowercase();
        let own = usize::from(name.num_labels().saturating_sub(self.zone.num_labels()));
        name.iter().take(own).map(|label| String::from_utf8_lossy(label).into_owned()).collect()
    }

    /// False if the name may exist although this server does not find it.
    fn can_answer(&self, question: &Query) -> bool {
        let is_global = matches!(self.labels(question).as_slice(),
            [.., name, last] if last == "global" && self.state.global_named(name).is_some());
        (self.doubt.is_none() && !is_global) || self.look_up(question).is_some()
    }

    fn look_up(&self, question: &Query) -> Found {
        let labels = self.labels(question);
        let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
        let kind = question.query_type();
        match labels.as_slice() {
            [] => Some(match kind {
                RecordType::SOA => vec![self.authority()],
                RecordType::NS => {
                    let servers = self.servers.keys().filter_map(|id| self.server_name(*id));
                    servers.map(|name| RData::NS(NS(name))).collect()
                }
                _ => Vec::new(),
            }),
            [server, "config"] if server.starts_with("ns") => {
                let id = server.strip_prefix("ns")?.parse().ok()?;
                let address: SocketAddr = self.servers.get(&id)?.parse().ok()?;
                Some(of_kind(kind, [address.ip()]))
            }
            [labels @ .., name, "global"] if self.state.global_named(name).is_some() => {
                let global = self.globals.as_ref()?.iter().find(|global| global.name == *name)?;
                let conditions = regions::conditions(labels);
                Some(of_kind(
                    kind,
                    conditions.into_iter().flat_map(|it| regions::addresses(global, it)),
                ))
            }
            ["global"] if !self.state.globals.is_empty() && self.master("global").is_none() => {
                Some(Vec::new())
            }
            ["_redis", "_tcp", "replicas", instance] => {
                let master = self.master(instance)?;
                let service = |replica: &Replica| {
                    let name = [replica.node.to_string(), (*instance).to_owned()];
                    self.service(kind, &name, replica.address.port)
                };
                Some(readable(&master).filter_map(service).collect())
            }
            ["_redis", "_tcp", instance] => {
                let master = self.master(instance)?;
                let name = [(*instance).to_owned()];
                let service = self.service(kind, &name, master.address.port);
                Some(service.filter(|_| master.node.is_some()).into_iter().collect())
            }
            // Names that have names below them exist, without records of their own (RFC 8020).
            ["_tcp", instance] | ["_tcp", "replicas", instance] => {
                self.master(instance).map(|_| Vec::new())
            }
            ["config"] if self.master("config").is_none() => Some(Vec::new()),
            ["replicas", instance] => {
                let master = self.master(instance)?;
                let addresses =
                    readable(&master).filter_map(|replica| replica.address.ip.parse().ok());
                Some(self.rotated(of_kind(kind, addresses)))
            }
            [node, instance] => {
                let master = self.master(instance)?;
                let replica =
                    master.replicas.iter().find(|replica| replica.node.to_string() == *node)?;
                Some(of_kind(kind, replica.address.ip.parse().ok()))
            }
            [instance] => {
                let master = self.master(instance)?;
                let addresses = master.addresses().iter().filter(|_| master.node.is_some());
                let addresses = addresses.filter_map(|address| address.ip.parse().ok());
                Some(self.rotated(of_kind(kind, addresses)))
            }
            _ => None,
        }
    }

    fn rotated(&self, mut records: Vec<RData>) -> Vec<RData> {
        let first = self.rotation.checked_rem(records.len()).unwrap_or(0);
        records.rotate_left(first);
        records
    }

    fn master(&self, instance: &str) -> Option<Master> {
        let is_known = self.doubt.as_ref().is_none_or(|freshness| freshness.knows(instance));
        view::master(self.state, instance, view::Viewer::plain(&self.here)).filter(|_| is_known)
    }

    fn service(&self, kind: RecordType, labels: &[String], port: u16) -> Option<RData> {
        let target = self.name(labels)?;
        (kind == RecordType::SRV).then(|| RData::SRV(SRV::new(0, 0, port, target)))
    }

    fn name(&self, labels: &[String]) -> Option<Name> {
        let labels = labels.iter().map(String::as_bytes);
        Name::from_labels(labels).ok()?.append_domain(self.zone).ok()
    }

    fn server_name(&self, id: ServerId) -> Option<Name> {
        self.name(&[format!("ns{id}"), "config".to_owned()])
    }

    fn authority(&self) -> RData {
        let server = self.servers.keys().next().and_then(|id| self.server_name(*id));
        let server = server.unwrap_or_else(|| self.zone.clone());
        let mailbox = self.name(&["hostmaster".to_owned()]).unwrap_or_else(|| self.zone.clone());
        // Wraps around, as serial numbers do.
        let serial = u32::try_from(self.state.revision & u64::from(u32::MAX)).unwrap_or(0);
        RData::SOA(SOA::new(server, mailbox, serial, 60, 60, 3600, TTL))
    }
}

/// The replicas that are in sync.
fn readable(master: &Master) -> impl Iterator<Item = &Replica> {
    master.replicas.iter().filter(|replica| !replica.is_down)
}

fn of_kind(kind: RecordType, addresses: impl IntoIterator<Item = IpAddr>) -> Vec<RData> {
    let is_asked = |ip: &IpAddr| match kind {
        RecordType::A => ip.is_ipv4(),
        RecordType::AAAA => ip.is_ipv6(),
        RecordType::ANY => true,
        _ => false,
    };
    let mut addresses: Vec<IpAddr> = addresses.into_iter().filter(is_asked).collect();
    addresses.sort_unstable();
    addresses.dedup();
    addresses.into_iter().map(RData::from).collect()
}

#[cfg(test)]
mod tests {
    use api::{Cause, MoveRecord, Place, ProcessId, ReportNumber};
    use base::{NodeId, ShardId, UnixMs};
    use planner::state::{Command, Proposal};

    use super::*;

    /// The first master of a shard.
    fn promote(shard: u32, node: u32) -> Command {
        let record = MoveRecord::new(Cause::First, String::new());
        Command::Promote {
            shard: ShardId(shard),
            from_epoch: base::Epoch(0),
            node: NodeId(node),
            process: ProcessId { pid: node, started: 1 },
            report: ReportNumber::default(),
            record,
        }
    }

    /// Instance `cache` with its master on host `a`, 10.0.0.1, and a replica on `b`, 10.0.0.2.
    fn state() -> State {
        let mut state = State::default();
        let mut apply = |command| {
            state.apply(&Proposal { at: UnixMs(1), command }).expect("a good command");
        };
        for (host, last) in [("a", 1), ("b", 2)] {
            let place = Place { address: Some([10, 0, 0, last].into()), ..Place::default() };
            apply(Command::JoinHost { host: host.into(), place });
        }
        apply(Command::CreateInstance {
            name: "cache".into(),
            edition: api::Edition::Standard,
            replicas: 1,
            endpoint: "host:7000".into(),
            params: BTreeMap::new(),
            durability: base::Durability::Async,
            hash_seed: 5,
            share_hosts: false,
            silent: Default::default(),
        });
        for node in [1, 2] {
            let address = format!("10.0.0.{node}:4000{node}");
            apply(Command::SetAddress { node: NodeId(node), address: address.clone() });
            apply(Command::SetReadable { node: NodeId(node), address });
        }
        apply(promote(0, 1));
        let epoch = base::Epoch(1);
        apply(Command::JoinInSync { shard: ShardId(0), epoch, node: NodeId(2) });
        let version = state.shards[&ShardId(0)].set_version;
        let reason = String::new();
        let command =
            Command::AddInSync { shard: ShardId(0), epoch, node: NodeId(2), version, reason };
        state.apply(&Proposal { at: UnixMs(1), command }).expect("in sync");
        state
    }

    /// Instance `shop` with a proxy on each of the two hosts, which both serve.
    fn state_with_proxies() -> State {
        let mut state = state();
        let instance = Command::CreateInstance {
            name: "shop".into(),
            edition: api::Edition::Cluster,
            replicas: 0,
            endpoint: "host:7001".into(),
            params: BTreeMap::new(),
            durability: base::Durability::Async,
            hash_seed: 5,
            share_hosts: false,
            silent: Default::default(),
        };
        let create = Command::CreateCluster {
            instance: Box::new(instance),
            hash_seeds: vec![1, 2],
            proxies: 2,
            taken: Default::default(),
        };
        let serves = |proxy: u32| Command::NoteProxy { proxy: base::ProxyId(proxy), serves: true };
        for command in [create, serves(1), serves(2), promote(1, 3)] {
            state.apply(&Proposal { at: UnixMs(1), command }).expect("a good command");
        }
        state
    }

    #[test]
    fn each_proxy_can_come_first() {
        let (state, zone) = (state_with_proxies(), Name::from_ascii("db.example.").unwrap());
        let question = Query::query(Name::from_ascii("shop.db.example.").unwrap(), RecordType::A);
        let (zone, state, servers) = (&zone, &state, &BTreeMap::new());
        let [even, odd] = [4, 7].map(|rotation| {
            let (here, doubt, globals) = (String::new(), None, None);
            let records = Records { zone, state, servers, here, doubt, globals, rotation };
            records.look_up(&question).unwrap()
        });
        assert_eq!(odd, [even[1].clone(), even[0].clone()]);
    }

    #[test]
    fn names_are_answered_by_what_they_stand_for() {
        let (state, zone) = (state_with_proxies(), Name::from_ascii("db.example.").unwrap());
        let servers = BTreeMap::from([(1, "10.0.0.9:7379".to_owned())]);
        let records = Records {
            zone: &zone,
            state: &state,
            servers: &servers,
            here: "10.0.0.9".into(),
            doubt: None,
            globals: None,
            rotation: 0,
        };
        let check = |name: &str, kind: RecordType, expect: &str| {
            let mut query = Message::query();
            query.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
            let answer = answer(&query, Some(&records), &zone);
            // What can be written can be read.
            let answer = Message::from_vec(&answer.to_vec().unwrap()).unwrap();
            let mut text = answer.metadata.response_code.to_str().to_owned();
            for record in &answer.answers {
                assert_eq!(record.ttl, TTL);
                text += &format!(" {}", record.data);
            }
            assert_eq!(text, expect, "{name} {kind}");
        };
        check("cache.db.example.", RecordType::A, "No Error 10.0.0.1");
        check("CaChe.DB.example.", RecordType::A, "No Error 10.0.0.1");
        check("cache.db.example.", RecordType::AAAA, "No Error");
        check("replicas.cache.db.example.", RecordType::A, "No Error 10.0.0.2");
        check("node-2.cache.db.example.", RecordType::A, "No Error 10.0.0.2");
        check(
            "_redis._tcp.cache.db.example.",
            RecordType::SRV,
            "No Error 0 0 7000 cache.db.example.",
        );
        check(
            "_redis._tcp.replicas.cache.db.example.",
            RecordType::SRV,
            "No Error 0 0 40002 node-2.cache.db.example.",
        );
        check("shop.db.example.", RecordType::A, "No Error 10.0.0.1 10.0.0.2");
        check(
            "_redis._tcp.shop.db.example.",
            RecordType::SRV,
            "No Error 0 0 7001 shop.db.example.",
        );
        check("db.example.", RecordType::NS, "No Error ns1.config.db.example.");
        check("ns1.config.db.example.", RecordType::A, "No Error 10.0.0.9");
        check("other.db.example.", RecordType::A, "Non-Existent Domain");
        // Resolvers that ask name by name stop at the first one that does not exist.
        for above in ["_tcp.cache", "_tcp.replicas.cache", "config"] {
            check(&format!("{above}.db.example."), RecordType::A, "No Error");
        }
        check("_tcp.other.db.example.", RecordType::A, "Non-Existent Domain");
        check("a.b.c.db.example.", RecordType::A, "Non-Existent Domain");
        check("cache.example.", RecordType::A, "Query Refused");
    }

    #[test]
    fn who_does_not_know_says_so() {
        let zone = Name::from_ascii("db.example.").unwrap();
        let mut query = Message::query();
        let code = |query: &Message| answer(query, None, &zone).metadata.response_code;
        assert_eq!(code(&query), ResponseCode::FormErr);
        query.add_query(Query::query(zone.clone(), RecordType::A));
        assert_eq!(code(&query), ResponseCode::ServFail);
        query.metadata.op_code = OpCode::Update;
        assert_eq!(code(&query), ResponseCode::NotImp);
    }

    #[test]
    fn without_a_majority_only_instances_that_serve_have_names() {
        let (state, zone) = (state(), Name::from_ascii("db.example.").unwrap());
        let servers = BTreeMap::new();
        for (serving, name, expect) in [
            ("cache", "cache.db.example.", (ResponseCode::NoError, 1)),
            ("cache", "newer.db.example.", (ResponseCode::ServFail, 0)),
            ("other", "cache.db.example.", (ResponseCode::ServFail, 0)),
        ] {
            let mut freshness = Freshness::new();
            freshness.serving = Arc::new([(serving.to_owned(), base::clock::tick())].into());
            let (here, doubt) = (String::new(), Some(freshness));
            let records = Records {
                zone: &zone,
                state: &state,
                servers: &servers,
                here,
                doubt,
                globals: None,
                rotation: 0,
            };
            let mut query = Message::query();
            query.add_query(Query::query(Name::from_ascii(name).unwrap(), RecordType::A));
            let answer = answer(&query, Some(&records), &zone);
            assert_eq!((answer.metadata.response_code, answer.answers.len()), expect, "{name}");
        }
    }

    /// Neither nonsense nor a large question harms: there is no answer, or a short one.
    #[test]
    fn whatever_arrives_is_answered_briefly_or_not_at_all() {
        let (state, zone) = (state(), Name::from_ascii("db.example.").unwrap());
        let servers = BTreeMap::from([(1, "10.0.0.9:7379".to_owned())]);
        let records = Records {
            zone: &zone,
            state: &state,
            servers: &servers,
            here: "10.0.0.9".into(),
            doubt: None,
            globals: None,
            rotation: 0,
        };
        let mut seeds = Vec::new();
        for name in ["cache.db.example.", "_redis._tcp.replicas.cache.db.example.", "db.example."] {
            for kind in [RecordType::A, RecordType::SRV, RecordType::ANY, RecordType::NS] {
                let mut query = Message::query();
                query.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
                let mut edns = Edns::new();
                edns.set_max_payload(u16::MAX);
                query.set_edns(edns);
                seeds.push(query.to_vec().unwrap());
            }
        }
        // Many questions for one long name, each of six bytes: what is written out is far longer than what came.
        let mut many = seeds[0][..12].to_vec();
        many[4..6].copy_from_slice(&600_u16.to_be_bytes());
        many[10..12].fill(0);
        let name = [[&[63][..], &[b'a'; 63]].concat().repeat(3), vec![0]].concat();
        many.extend(name);
        many.extend([0, 1, 0, 1]);
        many.extend([0xc0, 12, 0, 1, 0, 1].repeat(599));
        assert!(reply(&many, Some(&records), &zone, true).unwrap().len() < 512);
        seeds.push(many);
        let mut random = 1_u64;
        let mut next = |below: usize| {
            // Xorshift.
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            usize::try_from(random % u64::try_from(below).unwrap()).unwrap()
        };
        let (mut answered, mut silent) = (0, 0);
        for round in 0..20_000 {
            let mut bytes = seeds[round % seeds.len()].clone();
            for _ in 0..=next(4) {
                let at = next(bytes.len());
                bytes[at] = u8::try_from(next(256)).unwrap();
            }
            bytes.truncate(1 + next(2 * bytes.len()));
            match reply(&bytes, Some(&records), &zone, true) {
                Some(answer) => {
                    assert!(answer.len() <= UDP_BYTES_MAX.into(), "{bytes:?}");
                    assert!(reply(&answer, Some(&records), &zone, true).is_none(), "an echo");
                    answered += 1;
                }
                None => silent += 1,
            }
        }
        assert!(answered > 1000 && silent > 1000, "{answered} {silent}");
    }
}
