//! The identity check of an internal link, and the start of replication. Pure: no socket, no clock.
//!
//! ```text
//!   > POLLUX HELLO ...                                  see protocol::handshake
//!   > POLLUX SYNC <epoch-opid> <history> [FULL <code>] [PART <epoch-opid> <bytes> <offset> <crc>] [NOT <epoch-opid>]
//!       [READS <ip:port>] [PACE] [GATHER]
//!   < +CONTINUE <opid>                                  cut your log after opid; frames follow
//!   < +FULL <opid> <history> <code> <reason ...>        your history is ours up to opid; a snapshot follows
//! ```
//!
//! A replica sends `FULL` if it cannot continue from the common point, `PART` if it has the first bytes of
//! an image, and `NOT` if it could not load the image at that position. `READS` says where clients read from the
//! replica, `PACE` that the replica knows that frame, and `GATHER` that the replica knows padding and bare records.
//! A master that takes these three words names them in its answer to HELLO.
//!
//! Invariant: identity is compared before anything else is looked at or changed.

use std::net::SocketAddr;
use std::sync::Arc;

use base::{Epoch, OpId, Position, ShardId};
use binlog::{History, Owner};
use net::{TlsAcceptor, TlsConnector};
use protocol::Verb;
use protocol::handshake::{Hello, Peer, differs, word};
use subtle::ConstantTimeEq as _;
use trust::{Credentials, Name, Peers, Role};
use wire::resp::reply::ErrorReply;

/// Who this node is, and what its peers must know.
#[derive(Clone, Debug)]
pub struct Identity {
    pub owner: Owner,
    /// Shared by all nodes of the cluster and their agents.
    pub secret: Vec<u8>,
    /// By these links are encrypted, and both ends known. `None`: links are plain, for nodes that never leave one
    /// machine.
    pub credentials: Option<Arc<Credentials>>,
}

impl Identity {
    /// Where other nodes, the agent, proxies and config servers begin connections.
    pub(crate) fn acceptor(&self) -> Option<TlsAcceptor> {
        let peers = Peers::Only(&[Role::Agent, Role::Node, Role::Proxy, Role::Config]);
        self.credentials.as_ref().map(|credentials| credentials.acceptor(peers).into())
    }

    /// For connections to other nodes.
    pub(crate) fn connector(&self) -> Option<TlsConnector> {
        self.credentials.as_ref().map(|credentials| credentials.connector(Role::Node).into())
    }

    /// What this node says first to a node of `shard`: each shard takes only those who know its name.
    pub(crate) fn hello(&self, shard: ShardId, epoch: Epoch) -> Hello {
        let owner = self.owner;
        Hello {
            cluster: owner.cluster,
            shard,
            from: Peer::Node(owner.node),
            incarnation: owner.incarnation,
            epoch,
            secret: self.secret.clone(),
        }
    }

    /// Compares the facts in a HELLO with those of this node.
    pub fn check(&self, hello: &Hello) -> Result<(), ErrorReply> {
        if !bool::from(hello.secret.as_slice().ct_eq(&self.secret)) {
            return Err(ErrorReply::new("IDENTITY secret differs"));
        }
        let owner = &self.owner;
        if hello.cluster != owner.cluster {
            return Err(differs("cluster", &owner.cluster, &hello.cluster));
        }
        if hello.shard != owner.shard {
            return Err(differs("shard", &owner.shard, &hello.shard));
        }
        match hello.from {
            Peer::Agent | Peer::Proxy(_) | Peer::Config(_)
                if hello.incarnation != owner.incarnation =>
            {
                Err(differs("incarnation", &owner.incarnation, &hello.incarnation))
            }
            Peer::Node(node) if node == owner.node => {
                Err(format!("IDENTITY this node is {node} itself").into())
            }
            Peer::Agent | Peer::Node(_) | Peer::Proxy(_) | Peer::Config(_) => Ok(()),
        }
    }
}

/// Compares the sender in a HELLO with the name in its certificate.
pub fn check_name(hello: &Hello, name: &Name) -> Result<(), ErrorReply> {
    let is_true = match hello.from {
        Peer::Agent => name.role == Role::Agent,
        Peer::Node(node) => *name == Name::node(hello.cluster, node),
        Peer::Proxy(proxy) => *name == Name::proxy(hello.cluster, proxy),
        Peer::Config(server) => *name == Name::config(hello.cluster, server),
    };
    let refusal = || format!("IDENTITY the certificate is that of {name}").into();
    is_true.then_some(()).ok_or_else(refusal)
}

/// The beginning of an image that a replica has received already.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ImagePart {
    /// Where the image stands.
    pub position: Position,
    /// Bytes of the whole image.
    pub bytes: u64,
    /// Bytes that are here: less than all of them.
    pub offset: u64,
    /// CRC-32C of these.
    pub crc: u32,
}

/// The arguments of `POLLUX SYNC`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SyncRequest {
    /// Where the replica's log ends.
    pub position: Position,
    pub history: History,
    /// The replica wants a snapshot, whatever the log has.
    pub wants: Option<FullReason>,
    pub part: Option<ImagePart>,
    /// It could not load the image of this position.
    pub refused: Option<Position>,
    /// Where clients read from the replica, for INFO of the master.
    pub readers: Option<SocketAddr>,
    /// The replica knows `Frame::Pace`.
    pub takes_pace: bool,
    /// Padding ends a pause of the replica, and records need no second checksum.
    pub gathers: bool,
}

impl SyncRequest {
    /// What a log that ends at `position` asks for.
    pub fn new(position: Position, history: History) -> SyncRequest {
        SyncRequest {
            position,
            history,
            wants: None,
            part: None,
            refused: None,
            readers: None,
            takes_pace: false,
            gathers: false,
        }
    }

    /// Reads the words behind `POLLUX SYNC`.
    pub fn parse(words: &[&[u8]]) -> Result<SyncRequest, ErrorReply> {
        let [position, history, options @ ..] = words else { return Err(ErrorReply::SYNTAX) };
        let position: Position = word(position, "position")?;
        let history: History = word(history, "history")?;
        if history.position(position.opid) != position {
            return Err(ErrorReply::new("ERR position and history contradict each other"));
        }
        let mut request = SyncRequest::new(position, history);
        let mut rest = options;
        while let Some((name, values)) = rest.split_first() {
            rest = match (name.to_ascii_uppercase().as_slice(), values) {
                (b"FULL", [code, rest @ ..]) => {
                    request.wants = Some(word(code, "reason")?);
                    rest
                }
                (b"PART", [position, bytes, offset, crc, rest @ ..]) => {
                    let part = ImagePart {
                        position: word(position, "position")?,
                        bytes: word(bytes, "length")?,
                        offset: word(offset, "offset")?,
                        crc: word(crc, "checksum")?,
                    };
                    if part.offset >= part.bytes {
                        return Err(ErrorReply::new("ERR invalid offset"));
                    }
                    request.part = Some(part);
                    rest
                }
                (b"READS", [address, rest @ ..]) => {
                    request.readers = Some(word(address, "address")?);
                    rest
                }
                (b"PACE", rest) => {
                    request.takes_pace = true;
                    rest
                }
                (b"GATHER", rest) => {
                    request.gathers = true;
                    rest
                }
                (b"NOT", [position, rest @ ..]) => {
                    request.refused = Some(word(position, "position")?);
                    rest
                }
                _ => return Err(ErrorReply::SYNTAX),
            };
        }
        Ok(request)
    }

    /// The words of the whole command.
    pub fn words(&self) -> Vec<Vec<u8>> {
        let mut words = Verb::Sync.words([self.position.to_string(), self.history.to_string()]);
        if let Some(reason) = self.wants {
            words.extend(["FULL".to_owned(), reason.code().to_owned()]);
        }
        if let Some(ImagePart { position, bytes, offset, crc }) = self.part {
            words.push("PART".to_owned());
            words.extend([position.to_string(), bytes.to_string()]);
            words.extend([offset.to_string(), crc.to_string()]);
        }
        if let Some(position) = self.refused {
            words.extend(["NOT".to_owned(), position.to_string()]);
        }
        if let Some(address) = self.readers {
            words.extend(["READS".to_owned(), address.to_string()]);
        }
        if self.takes_pace {
            words.push("PACE".to_owned());
        }
        if self.gathers {
            words.push("GATHER".to_owned());
        }
        words.into_iter().map(String::into_bytes).collect()
    }
}

/// Why a replica gets a snapshot and not only the log.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum FullReason {
    /// It holds nothing yet.
    Empty,
    /// The records that it lacks are no longer in the log.
    LogPruned,
    /// Its history and ours have nothing in common.
    Unrelated,
    /// It has no checkpoint from which it could go back to the common point.
    CheckpointNewer,
    /// Its data cannot be read, or does not take what it is sent.
    Damaged,
    /// The image that it was sent did not load.
    ImageDamaged,
    /// Somebody asked for one.
    Asked,
}

impl FullReason {
    const ALL: [FullReason; 7] = [
        FullReason::Empty,
        FullReason::LogPruned,
        FullReason::Unrelated,
        FullReason::CheckpointNewer,
        FullReason::Damaged,
        FullReason::ImageDamaged,
        FullReason::Asked,
    ];

    /// One word, in orders and counters.
    pub fn code(self) -> &'static str {
        match self {
            FullReason::Empty => "empty",
            FullReason::LogPruned => "log-pruned",
            FullReason::Unrelated => "unrelated",
            FullReason::CheckpointNewer => "checkpoint-newer",
            FullReason::Damaged => "damaged",
            FullReason::ImageDamaged => "image-damaged",
            FullReason::Asked => "asked",
        }
    }

    /// For a person.
    pub fn text(self) -> &'static str {
        match self {
            FullReason::Empty => "the replica is empty",
            FullReason::LogPruned => "the log does not reach back that far",
            FullReason::Unrelated => "the histories have nothing in common",
            FullReason::CheckpointNewer => "the replica cannot rebuild the common point",
            FullReason::Damaged => "the replica's data is damaged",
            FullReason::ImageDamaged => "the image that the replica received did not load",
            FullReason::Asked => "it was asked for",
        }
    }
}

impl std::str::FromStr for FullReason {
    type Err = ();

    fn from_str(code: &str) -> Result<FullReason, ()> {
        FullReason::ALL.into_iter().find(|reason| reason.code() == code).ok_or(())
    }
}

/// The answer to `POLLUX SYNC`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer {
    /// The log behind `after` follows.
    Continue { after: u64 },
    /// Up to `common` the replica's history is ours; a snapshot follows.
    Full { common: u64, reason: FullReason },
}

impl Answer {
    /// What a master answers whose log ends at `end` with `history` and can be read from `oldest` on. `is_long`: the
    /// whole of it is more to send, and to apply, than a snapshot.
    pub fn decide(
        history: &History,
        end: u64,
        oldest: Option<OpId>,
        is_long: bool,
        request: &SyncRequest,
    ) -> Answer {
        let common = history.common_point(end, &request.history, request.position.opid);
        let is_readable = common == end || oldest.is_some_and(|oldest| oldest.get() <= common + 1);
        let is_empty = request.position.opid == 0;
        let reason = if let Some(reason) = request.wants {
            reason
        } else if is_readable && !(is_empty && is_long) {
            return Answer::Continue { after: common };
        } else if is_empty {
            FullReason::Empty
        } else if common == 0 {
            FullReason::Unrelated
        } else {
            FullReason::LogPruned
        };
        Answer::Full { common, reason }
    }

    /// The line that the master sends.
    pub fn line(&self, history: &History) -> String {
        match self {
            Answer::Continue { after } => format!("+CONTINUE {after}\r\n"),
            Answer::Full { common, reason } => {
                format!("+FULL {common} {history} {} {}\r\n", reason.code(), reason.text())
            }
        }
    }
}

/// The answer as the replica reads it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReceivedAnswer {
    Continue { after: u64 },
    Full { common: u64, history: History, reason: FullReason },
}

impl ReceivedAnswer {
    /// Reads the text of the reply; `None` when it is none of the answers.
    pub fn parse(text: &str) -> Option<ReceivedAnswer> {
        let mut words = text.split(' ');
        match words.next()? {
            "CONTINUE" => Some(ReceivedAnswer::Continue { after: words.next()?.parse().ok()? }),
            "FULL" => Some(ReceivedAnswer::Full {
                common: words.next()?.parse().ok()?,
                history: words.next()?.parse().ok()?,
                reason: words.next()?.parse().ok()?,
            }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use base::{ClusterId, Incarnation, NodeId, ProxyId};

    use super::*;

    fn identity() -> Identity {
        let owner = Owner {
            cluster: ClusterId(0xc1),
            shard: ShardId(0),
            node: NodeId(1),
            incarnation: Incarnation(7),
        };
        Identity { owner, secret: b"secret".to_vec(), credentials: None }
    }

    fn hello(from: Peer) -> Hello {
        Hello {
            cluster: ClusterId(0xc1),
            shard: ShardId(0),
            from,
            incarnation: Incarnation(7),
            epoch: Epoch(3),
            secret: b"secret".to_vec(),
        }
    }

    #[test]
    fn hello_round_trips() {
        for from in [Peer::Agent, Peer::Node(NodeId(2)), Peer::Proxy(ProxyId(1)), Peer::Config(3)] {
            let words = hello(from).words();
            let words: Vec<&[u8]> = words[2..].iter().map(Vec::as_slice).collect();
            let parsed = Hello::parse(&words).unwrap();
            assert_eq!((parsed.from, parsed.epoch), (from, Epoch(3)));
            identity().check(&parsed).unwrap();
            assert!(Hello::parse(&words[..6]).is_err());
        }
    }

    #[test]
    fn every_difference_is_refused_by_name() {
        let check = |change: fn(&mut Hello), expect: &str| {
            let mut hello = hello(Peer::Agent);
            change(&mut hello);
            let refused = identity().check(&hello).unwrap_err();
            assert_eq!(refused.text(), expect);
        };
        check(|hello| hello.secret = b"guess".to_vec(), "IDENTITY secret differs");
        check(
            |hello| hello.cluster = ClusterId(0xc2),
            "IDENTITY cluster is 000000000000000000000000000000c1, not \
             000000000000000000000000000000c2",
        );
        check(|hello| hello.shard = ShardId(1), "IDENTITY shard is shard-0, not shard-1");
        check(|hello| hello.incarnation = Incarnation(8), "IDENTITY incarnation is 7, not 8");
        check(|hello| hello.from = Peer::Node(NodeId(1)), "IDENTITY this node is node-1 itself");
        check(
            |hello| (hello.from, hello.incarnation) = (Peer::Proxy(ProxyId(1)), Incarnation(6)),
            "IDENTITY incarnation is 7, not 6",
        );
        check(
            |hello| (hello.from, hello.incarnation) = (Peer::Config(1), Incarnation(6)),
            "IDENTITY incarnation is 7, not 6",
        );
    }

    #[test]
    fn proxies_and_config_servers_show_their_own_certificates() {
        let check = |from: Peer, own: fn(ClusterId, u32) -> Name| {
            let hello = hello(from);
            check_name(&hello, &own(hello.cluster, 2)).unwrap();
            for name in [own(hello.cluster, 1), Name::node(hello.cluster, NodeId(2))] {
                assert!(check_name(&hello, &name).is_err(), "{name}");
            }
        };
        check(Peer::Proxy(ProxyId(2)), |cluster, id| Name::proxy(cluster, ProxyId(id)));
        check(Peer::Config(2), |cluster, id| Name::config(cluster, id.into()));
    }

    #[test]
    fn sync_answers() {
        let check = |ours: &str, end: u64, oldest: u64, theirs: &str, wants: bool, expect: &str| {
            let (position, history) = theirs.split_once(' ').unwrap();
            let request = SyncRequest::new(position.parse().unwrap(), history.parse().unwrap());
            let wants = wants.then_some(FullReason::CheckpointNewer);
            let request = SyncRequest { wants, ..request };
            let ours: History = ours.parse().unwrap();
            let answer = Answer::decide(&ours, end, OpId::new(oldest), false, &request);
            // However long the log is, what is there already is not sent again.
            if request.position.opid > 0 {
                assert_eq!(Answer::decide(&ours, end, OpId::new(oldest), true, &request), answer);
            }
            let line = answer.line(&ours);
            assert_eq!(line.trim_end(), expect);
            assert!(ReceivedAnswer::parse(&line[1..line.len() - 2]).is_some());
        };
        check("1:1", 100, 1, "1-90 1:1", false, "+CONTINUE 90");
        check("1:1", 100, 91, "1-90 1:1", false, "+CONTINUE 90");
        check("1:1", 100, 0, "1-100 1:1", false, "+CONTINUE 100");
        check("1:1,2:81", 100, 1, "1-90 1:1", false, "+CONTINUE 80");
        check("1:1", 100, 1, "0-0 -", false, "+CONTINUE 0");
        let full = |common: u64, why: FullReason| {
            format!("+FULL {common} 1:1 {} {}", why.code(), why.text())
        };
        check("1:1", 100, 92, "1-90 1:1", false, &full(90, FullReason::LogPruned));
        check("1:1", 100, 92, "0-0 -", false, &full(0, FullReason::Empty));
        check("1:1", 100, 92, "9-5 9:1", false, &full(0, FullReason::Unrelated));
        check("1:1", 100, 1, "1-90 1:1", true, &full(90, FullReason::CheckpointNewer));
    }

    #[test]
    fn an_empty_replica_is_spared_a_long_log() {
        let ours: History = "1:1".parse().unwrap();
        let request = SyncRequest::new(Position::default(), History::default());
        let decide = |is_long| Answer::decide(&ours, 100, OpId::new(1), is_long, &request);
        assert_eq!(decide(false), Answer::Continue { after: 0 });
        assert_eq!(decide(true), Answer::Full { common: 0, reason: FullReason::Empty });
    }

    #[test]
    fn requests_round_trip() {
        let position = Position { epoch: Epoch(1), opid: 90 };
        let plain = SyncRequest::new(position, "1:1".parse().unwrap());
        let part = ImagePart { position, bytes: 10, offset: 9, crc: u32::MAX };
        let full = SyncRequest {
            wants: Some(FullReason::ImageDamaged),
            part: Some(part),
            refused: Some(position),
            readers: Some("[::1]:7".parse().unwrap()),
            takes_pace: true,
            gathers: true,
            ..plain.clone()
        };
        for request in [plain, full] {
            let words = request.words();
            let words: Vec<&[u8]> = words[2..].iter().map(Vec::as_slice).collect();
            assert_eq!(SyncRequest::parse(&words).unwrap(), request);
        }
        for reason in FullReason::ALL {
            assert_eq!(reason.code().parse(), Ok(reason));
        }
    }

    #[test]
    fn contradictions_are_refused() {
        let parse = |words: &[&str]| {
            let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
            SyncRequest::parse(&words)
        };
        assert!(parse(&["1-90", "1:1"]).is_ok());
        assert!(parse(&["2-90", "1:1"]).is_err());
        assert!(parse(&["1-90", "1:1", "please"]).is_err());
        for options in [
            "full",
            "full please",
            "part 1-9 10 5",
            "part 1-9 10 10 0",
            "not",
            "not 1",
            "reads",
            "reads 7",
        ] {
            let words: Vec<&str> = ["1-90", "1:1"].into_iter().chain(options.split(' ')).collect();
            assert!(parse(&words).is_err(), "{options}");
        }
        assert!(parse(&["1-90"]).is_err());
    }
}
