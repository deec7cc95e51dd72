//! The filters of CLIENT LIST and CLIENT KILL. Nodes and proxies both use them.

use std::fmt::Display;
use std::mem::discriminant;
use std::net::SocketAddr;

use base::number::parse_i64;
use wire::resp::reply::ErrorReply;

use crate::Args;

/// The letters that `flags` of CLIENT LIST can have in Redis and Valkey.
const FLAG_LETTERS: &[u8] = b"ABEIMNOPRSTUbcdeirtux";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientType {
    Normal,
    Pubsub,
    Replica,
    Master,
}

/// The properties of a client that filters test.
#[expect(missing_debug_implementations, reason = "addresses are formatted only on demand")]
pub struct ClientFacts<'a> {
    pub id: u64,
    pub kind: ClientType,
    pub address: &'a dyn Display,
    pub local_address: &'a dyn Display,
    pub user: &'a [u8],
    pub name: &'a [u8],
    pub library_name: &'a [u8],
    pub library_version: &'a [u8],
    pub flags: &'a [u8],
    pub follows_redirects: bool,
    pub db: u16,
    pub age_seconds: u64,
    pub idle_seconds: u64,
}

/// Selects the clients that fit all conditions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientFilter {
    /// The command is CLIENT KILL.
    pub kills: bool,
    /// The id of the client that sent the command.
    pub caller: u64,
    skips_caller: bool,
    /// Each with the result that selects a client: `false` after `NOT-`. A repeated filter replaces the earlier filter.
    conditions: Vec<(Condition, bool)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Condition {
    /// Sorted.
    Ids(Vec<i64>),
    Type(ClientType),
    Address(Vec<u8>),
    LocalAddress(Vec<u8>),
    Ip(Vec<u8>),
    User(Vec<u8>),
    Name(Vec<u8>),
    LibraryName(Vec<u8>),
    LibraryVersion(Vec<u8>),
    Flags(Vec<u8>),
    FollowsRedirects,
    Db(i64),
    AgeSecondsMin(u64),
    IdleSecondsMin(u64),
}

impl ClientFilter {
    /// `CLIENT LIST [filter value ...]`, `CLIENT KILL filter value ...` or `CLIENT KILL ip:port`
    pub fn parse(
        args: &Args<'_>,
        caller: u64,
        is_user: impl Fn(&[u8]) -> bool,
    ) -> Result<ClientFilter, ErrorReply> {
        let kills = args.is(1, "KILL");
        if kills && args.len() == 3 {
            let conditions = vec![(Condition::Address(args.key(2).to_vec()), true)];
            return Ok(ClientFilter { kills, caller, skips_caller: false, conditions });
        }
        let mut filter =
            ClientFilter { kills, caller, skips_caller: kills, conditions: Vec::new() };
        let mut at = 2;
        while at < args.len() {
            let (word, value) = (args.key(at).to_ascii_lowercase(), args.get(at + 1));
            let value = value.ok_or(ErrorReply::SYNTAX)?;
            if word == b"skipme" && (args.is(at + 1, "YES") || args.is(at + 1, "NO")) {
                filter.skips_caller = args.is(at + 1, "YES");
                at += 2;
                continue;
            }
            let (name, wanted) =
                word.strip_prefix(b"not-").map_or((&*word, true), |name| (name, false));
            let condition = match name {
                b"id" => Condition::Ids(ids(args, at + 1, kills)?),
                b"user" if !is_user(value) => return Err(quoting("No such user", value)),
                _ => Condition::parse(name, value)?,
            };
            at += if let Condition::Ids(ids) = &condition { 1 + ids.len() } else { 2 };
            let kind = (discriminant(&condition), wanted);
            filter.conditions.retain(|(old, wanted)| (discriminant(old), *wanted) != kind);
            filter.conditions.push((condition, wanted));
        }
        Ok(filter)
    }

    pub fn selects(&self, client: &ClientFacts<'_>) -> bool {
        !(self.skips_caller && client.id == self.caller)
            && self.conditions.iter().all(|(condition, wanted)| condition.holds(client) == *wanted)
    }
}

impl Condition {
    fn parse(name: &[u8], value: &[u8]) -> Result<Condition, ErrorReply> {
        Ok(match name {
            b"type" => Condition::Type(match value.to_ascii_lowercase().as_slice() {
                b"normal" => ClientType::Normal,
                b"pubsub" => ClientType::Pubsub,
                b"slave" | b"replica" => ClientType::Replica,
                b"master" | b"primary" => ClientType::Master,
                _ => return Err(quoting("Unknown client type", value)),
            }),
            b"addr" => Condition::Address(value.to_vec()),
            b"laddr" => Condition::LocalAddress(value.to_vec()),
            b"ip" => Condition::Ip(value.to_vec()),
            b"user" => Condition::User(value.to_vec()),
            b"name" => Condition::Name(value.to_vec()),
            b"lib-name" => Condition::LibraryName(value.to_vec()),
            b"lib-ver" => Condition::LibraryVersion(value.to_vec()),
            b"flags" if value.iter().all(|letter| FLAG_LETTERS.contains(letter)) => {
                Condition::Flags(
                    FLAG_LETTERS.iter().copied().filter(|it| value.contains(it)).collect(),
                )
            }
            b"flags" => return Err(quoting("Unknown flags in", value)),
            b"capa" if value == b"r" => Condition::FollowsRedirects,
            b"capa" => return Err(quoting("Unknown capa in", value)),
            b"db" => Condition::Db(integer("DB", value)?),
            b"maxage" => Condition::AgeSecondsMin(seconds("maxage", value)?),
            b"idle" => Condition::IdleSecondsMin(seconds("idle", value)?),
            _ => return Err(ErrorReply::SYNTAX),
        })
    }

    fn holds(&self, client: &ClientFacts<'_>) -> bool {
        match self {
            Condition::Ids(ids) => ids.binary_search(&client.id.cast_signed()).is_ok(),
            Condition::Type(kind) => client.kind == *kind,
            Condition::Address(text) => client.address.to_string().as_bytes() == text,
            Condition::LocalAddress(text) => client.local_address.to_string().as_bytes() == text,
            Condition::Ip(text) => {
                let address = client.address.to_string().parse::<SocketAddr>();
                address.is_ok_and(|address| address.ip().to_string().as_bytes() == text)
            }
            Condition::User(name) => client.user == name,
            Condition::Name(name) => client.name == name,
            Condition::LibraryName(name) => client.library_name == name,
            Condition::LibraryVersion(version) => client.library_version == version,
            Condition::Flags(letters) => letters.iter().all(|letter| client.flags.contains(letter)),
            Condition::FollowsRedirects => client.follows_redirects,
            Condition::Db(db) => i64::from(client.db) == *db,
            Condition::AgeSecondsMin(seconds) => client.age_seconds >= *seconds,
            Condition::IdleSecondsMin(seconds) => client.idle_seconds >= *seconds,
        }
    }
}

/// Whether CLIENT CAPA announces REDIRECT. Other capabilities are ignored.
pub fn asks_for_redirects(args: &Args<'_>) -> bool {
    (2..args.len()).any(|at| args.is(at, "REDIRECT"))
}

/// The numbers from argument `at` on, sorted.
fn ids(args: &Args<'_>, at: usize, kills: bool) -> Result<Vec<i64>, ErrorReply> {
    let mut ids: Vec<i64> = args.iter_from(at).map_while(parse_i64).collect();
    ids.sort_unstable();
    if kills && ids.first().is_none_or(|lowest| *lowest <= 0) {
        return Err(ErrorReply::new("ERR client-id should be greater than 0"));
    }
    if !kills && (ids.is_empty() || !args.get(at + ids.len()).is_none_or(is_filter)) {
        return Err(ErrorReply::new("ERR Invalid client ID"));
    }
    Ok(ids)
}

fn is_filter(word: &[u8]) -> bool {
    let word = word.to_ascii_lowercase();
    let name = word.strip_prefix(b"not-").unwrap_or(&word);
    matches!(name, b"id" | b"skipme") || Condition::parse(name, b"") != Err(ErrorReply::SYNTAX)
}

fn integer(name: &str, text: &[u8]) -> Result<i64, ErrorReply> {
    parse_i64(text).ok_or_else(|| format!("ERR {name} is not an integer or out of range").into())
}

fn seconds(name: &str, text: &[u8]) -> Result<u64, ErrorReply> {
    let seconds = u64::try_from(integer(name, text)?).ok().filter(|seconds| *seconds > 0);
    seconds.ok_or_else(|| format!("ERR {name} should be greater than 0").into())
}

fn quoting(problem: &str, value: &[u8]) -> ErrorReply {
    format!("ERR {problem} '{}'", String::from_utf8_lossy(value)).into()
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;

    /// Whether the command selects its own caller. `None`: the command is refused.
    fn selects(line: &str) -> Option<bool> {
        let (mut text, mut spans) = (format!("client {line}").into_bytes(), Vec::new());
        split_line(&mut text, &mut spans).unwrap();
        let filter = ClientFilter::parse(&Args::new(&text, &spans), 7, |name| name != b"nobody");
        Some(filter.ok()?.selects(&ClientFacts {
            id: 7,
            kind: ClientType::Pubsub,
            address: &"[::1]:50",
            local_address: &"[::1]:6379",
            user: b"app",
            name: b"cart",
            library_name: b"py",
            library_version: b"8",
            flags: b"Pt",
            follows_redirects: false,
            db: 2,
            age_seconds: 60,
            idle_seconds: 5,
        }))
    }

    #[test]
    fn each_filter_tests_its_property() {
        for (name, fits, differs) in [
            ("id", "9 7 3", "3 9"),
            ("type", "pubsub", "primary"),
            ("addr", "[::1]:50", "[::1]:6379"),
            ("laddr", "[::1]:6379", "[::1]:50"),
            ("ip", "::1", "::2"),
            ("user", "app", "default"),
            ("name", "cart", "car"),
            ("lib-name", "py", "go"),
            ("lib-ver", "8", "7"),
            ("flags", "tP", "Px"),
            ("db", "2", "0"),
            ("maxage", "60", "61"),
            ("idle", "5", "6"),
        ] {
            for (line, expected) in [
                (format!("list {name} {fits}"), true),
                (format!("list {name} {differs}"), false),
                (format!("list NOT-{name} {fits} {name} {fits}"), false),
                (format!("list NOT-{name} {differs}"), true),
                (format!("kill {name} {fits}"), false),
                (format!("kill {name} {differs} {name} {fits} skipme no"), true),
            ] {
                assert_eq!(selects(&line), Some(expected), "{line}");
            }
        }
        assert_eq!(selects("kill [::1]:50"), Some(true));
    }

    #[test]
    fn mistakes_are_refused() {
        let lines = "list id x;list id 1 x;kill id 0;list type x;kill user nobody;kill maxage 0;\
                     kill not-flags ?;kill skipme x;list name";
        for line in lines.split(';') {
            assert_eq!(selects(line), None, "{line}");
        }
    }
}
