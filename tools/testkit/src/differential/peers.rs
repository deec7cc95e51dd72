//! The current releases of Redis and Valkey, and their commands that Redis 7.2 lacks. `./test --only peers` installs both.

use std::io;

use super::compare::Release;
use super::grammar::Grammar;
use super::redis::RedisServer;
use crate::client::Client;
use crate::random::Random;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Peer {
    Redis,
    Valkey,
}

/// Keys, fields and values are few, so that conditions often hold. Deadlines are absolute, so that servers agree on them.
const OF_BOTH: &[&str] = &[
    "SET (k|l|h) (1|ab) IFEQ (1|ab) [GET] [KEEPTTL|EXAT 4000000000]",
    "MSETEX (1|2 l 1|0|3) (k|l) (1|ab) [NX|XX] [KEEPTTL|EXAT (4000000000|0)]",
    "HSET (h|i) (a|b|c) 1",
    "HSETEX (h|i|k) [FNX|FXX] [KEEPTTL|EXAT (4000000000|4100000000|-1)] FIELDS (1|2 c 2) (a|b) (1|ab)",
    "HGETEX (h|i|k) [PERSIST|PXAT (4000000000123|1|x)] FIELDS (1|2 c|0) (a|b)",
    "HGETDEL (h|i|k) FIELDS (1|2 c|2) (a|b|c)",
    "HEXPIREAT (h|i) (4000000000|4100000000) [NX|XX|GT|LT] FIELDS 1 (a|b|c)",
    "HINCRBY (h|i) (a|b) 2",
    "HINCRBYFLOAT (h|i) (b|c) 0.5",
    "HPEXPIRETIME (h|i) FIELDS 3 a b c",
    "HSCAN (h|i) 0 MATCH a NOVALUES",
    "MGET k l",
    "CLIENT.KILL MAXAGE (100000|0|x) [SKIPME no]",
    "PEXPIRETIME (k|l)",
];

/// The digest is that of `abc`.
const OF_REDIS: &[&str] = &[
    "SET (k|l) (1|abc) [NX] (IFNE abc|IFDEQ 78af5f94892f3950|IFDNE 78AF5F94892F3950) [GET]",
    "SET (k|l) (1|abc) (IFEQ 1|IFNE 1|IFDEQ 78af5f94892f3950) (XX|NX)",
    "SET k {value}",
    "DELEX (k|l|h) [IFEQ 1|IFNE 1|IFDEQ 78af5f94892f3950|IFDNE (78af5f94892f3950|1)|x 1|x]",
    "SET n (0|3|9223372036854775807|inf) KEEPTTL",
    "INCREX (n|n|h) [BYINT (2|-3|x)] [LBOUND (-4|1)] [UBOUND (-2|4|0.5)] [SATURATE] [EXAT (4000000000|4100000000|1|0) [ENX]]",
    "INCREX n BYFLOAT (0.1|-2.5|1e20|inf) [LBOUND (-1.5|x)] [UBOUND (3.25|inf)] [SATURATE] [PERSIST|ENX]",
    "PEXPIRETIME n",
    "ZADD (z|w) (2|5) (a|b|c)",
    "ZUNIONSTORE (z|w) 2 z w [WEIGHTS 2 (0.5|-1)] AGGREGATE COUNT",
    "ZINTERSTORE (z|w) 2 z (w|none) [WEIGHTS 2 3] AGGREGATE COUNT",
    "ZUNION 2 z w AGGREGATE (SUM|COUNT) WITHSCORES",
    "DIGEST (k|l|h)",
    "BITOP (DIFF|DIFF1|ANDOR|ONE) (k|l|m) (k|l|m|none)+",
    "HSETEX (h|i) FIELDS 2 a 1 (a|b) 2 [EXAT (4000000000|1)] [FNX|FXX|KEEPTTL|x]",
    "HGETEX (h|i) FIELDS 2 a (a|b) [EXAT (4000000000|1)] [PERSIST|EX]",
    "HEXPIREAT (h|i) (4000000000|1) [NX] FIELDS (1|2 a) (a|b) [NX|XX|GT|LT]",
];

/// Of Redis. The stream `x` is deleted now and then, so that its IDs stay among those that the commands name.
const OF_STREAMS: &[&str] = &[
    "DEL (x|y1|y2|y3|y4|y5|y6)",
    "XADD x 1-* f v",
    "XADD x [KEEPREF|DELREF|ACKED] [MAXLEN (2|5)] 1-* f v",
    "XGROUP CREATE x (g|o) 0 MKSTREAM",
    "XREADGROUP GROUP (g|o) (alice|bob) COUNT 2 STREAMS x >",
    "XREADGROUP GROUP o alice CLAIM (100000000|100000000|-1|x) [NOACK] COUNT 1 STREAMS x (>|>|0)",
    "XACK x (g|o) (1-0|1-1|1-2|1-3)+",
    "XACKDEL (x|x|x|k) (g|o) [KEEPREF|DELREF|ACKED] IDS (1|2 1-1|2 1-2|0|2) (1-0|1-1|1-3|1-4|x)",
    "XDELEX (x|k) [KEEPREF|ACKED] IDS (1|2 1-1|0|2) (1-0|1-1|1-2|1-5|x) [ACKED]",
    "XTRIM x (MAXLEN [~] (3|6)|MINID 1-2) (DELREF|ACKED|ACKED ACKED)",
    "XNACK x g (SILENT|FAIL|FATAL|x) IDS (1|2 1-2|2) (1-0|1-2|1-3) [FORCE] [RETRYCOUNT (3|-1)]",
    "XAUTOCLAIM x g bob 100000000 0 COUNT 1",
    "XPENDING x (g|o) [IDLE 100000000 - 9 9]",
    "XRANGE x - 9",
];

/// Of Redis. The first ID of the stream `y` lies in the future, so that both servers choose the same IDs, and no message expires.
const OF_PRODUCERS: &[&str] = &[
    "XADD y 9000000000000-0 f v",
    "XADD y NOMKSTREAM IDMP (p|q) (a|b|c|d) [MAXLEN 3] (*|*|*|1-1) f (v|w)",
    "XADD y NOMKSTREAM IDMPAUTO (p|q) * (f v|g w) [f v|g w]",
    "XCFGSET (y|k) [IDMP-DURATION (100|100|999|0)] [IDMP-MAXSIZE (2|100|x)]",
    "XIDMPRECORD y r (a|b) (9000000000000-0|9000000000000-1|x)",
];

const OF_VALKEY: &[&str] = &[
    "DELIFEQ (k|l|h) (1|ab)",
    "HSETEX (h|i) (NX|XX) [FNX|FXX] [EXAT 4000000000] FIELDS 1 (a|b) 1",
    "ZADD z 1 (a|b)",
    "GEOADD g ((1.1|-3.3) (2.2|7.7) a|(4.4|0.2) (0.7|-1.9) b|(2.6|11.3) (3.1|40.1) c)",
    "GEOSEARCH g BYPOLYGON (3|4 2 1|4|2) (0|-9) (0|-4) (5|30) (0|8) (2|-7) (6|55) (ASC|DESC) [COUNT 2] [WITHDIST]",
    "GEOSEARCHSTORE found g BYPOLYGON (3|4 2 1) (0|-9) (0|-4) (5|30) (0|8) (2|-7) (6|55) [STOREDIST]",
    "ZSCAN z 0 NOSCORES [MATCH a]",
];

impl Peer {
    pub const ALL: [Peer; 2] = [Peer::Redis, Peer::Valkey];

    pub fn start(self) -> io::Result<RedisServer> {
        let variable = match self {
            Peer::Redis => "POLLUX_TEST_REDIS",
            Peer::Valkey => "POLLUX_TEST_VALKEY",
        };
        let missing =
            |_| io::Error::other(format!("{variable} is not set: run ./test --only peers"));
        RedisServer::start_program(&std::env::var(variable).map_err(missing)?)
    }

    pub(super) fn grammars(self) -> Vec<&'static str> {
        match self {
            Peer::Redis => [OF_BOTH, OF_REDIS, OF_STREAMS, OF_PRODUCERS].concat(),
            Peer::Valkey => [OF_BOTH, OF_VALKEY].concat(),
        }
    }

    /// `None`: the server at this address is Redis 7.
    pub fn at(address: &str) -> io::Result<Option<Peer>> {
        let info = Client::connect(address)?.call(&[b"INFO", b"server"])?;
        Ok(match Release::of(&String::from_utf8_lossy(info.as_bytes().unwrap_or_default())) {
            Release::Redis8 => Some(Peer::Redis),
            Release::Valkey9 => Some(Peer::Valkey),
            Release::V70 | Release::V72 => None,
        })
    }

    /// Random commands that this server has. They give deadlines to the fields `a`, `b` and `c` of the hashes `h` and `i`.
    pub fn newer_commands(self, seed: u64, count: usize) -> Vec<Vec<Vec<u8>>> {
        let grammars: Vec<Grammar> = self.grammars().into_iter().map(Grammar::parse).collect();
        let mut random = Random::new(seed);
        (0..count).map(|_| random.pick(&grammars).generate(&mut random)).collect()
    }
}
