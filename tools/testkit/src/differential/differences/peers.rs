//! The accepted differences from Redis 8.8 and Valkey 9.1, besides those from Redis 7.

use Test::{Contain, EqualAfter, SameErrorCode};

use crate::differential::compare::Release;
use crate::differential::frame::Frame;
use crate::differential::payload;

const REDIS: &[Release] = &[Release::Redis8];
const VALKEY: &[Release] = &[Release::Valkey9];
const BOTH: &[Release] = &[Release::Redis8, Release::Valkey9];

const SCANS: &str = "SCAN,SSCAN,HSCAN,ZSCAN";
const OF_FIELDS: &str = "HEXPIREAT,HPEXPIRETIME,HSETEX,HGETEX,HGETDEL";
const WITH_COORDINATES: &str =
    "GEOPOS,GEOSEARCH,GEORADIUS,GEORADIUS_RO,GEORADIUSBYMEMBER,GEORADIUSBYMEMBER_RO";

/// How the two replies are recognized.
enum Test {
    /// The peer's reply has the first text, and Pollux's reply the second.
    Contain(&'static str, &'static str),
    EqualAfter(fn(&str) -> String),
    SameErrorCode,
}

pub(in crate::differential) struct Accepted {
    releases: &'static [Release],
    /// Separated by commas; `*` for any.
    commands: &'static str,
    test: Test,
    pub(in crate::differential) reason: &'static str,
    pub(in crate::differential) leaves_other_data: bool,
}

const fn row(
    releases: &'static [Release],
    commands: &'static str,
    test: Test,
    reason: &'static str,
) -> Accepted {
    Accepted { releases, commands, test, reason, leaves_other_data: false }
}

impl Accepted {
    const fn with_other_data(self) -> Accepted {
        Accepted { leaves_other_data: true, ..self }
    }
}

const ACCEPTED: &[Accepted] = &[
    row(BOTH, SCANS, Contain("-ERR invalid cursor", ""), "the peers refuse an empty cursor"),
    row(BOTH, SCANS, Contain("", "-ERR invalid cursor"), "the peers take a space before a cursor"),
    row(
        BOTH,
        "LREM",
        Contain("-ERR value is out of range", ""),
        "the peers refuse the count -2^63",
    )
    .with_other_data(),
    row(
        &[Release::V70, Release::V72, Release::Redis8, Release::Valkey9],
        "ACL CAT",
        EqualAfter(|text| {
            let without = |text: String, name| text.replace(&format!(" \"{name}\""), "");
            ["array", "json", "search", "bloom"].into_iter().fold(text.to_owned(), without)
        }),
        "Pollux has JSON, search and Bloom filters, but no arrays",
    ),
    row(
        REDIS,
        WITH_COORDINATES,
        EqualAfter(|text| with_numbers(text, |it| format!("{it:.12}"))),
        "Redis 8 writes coordinates with fewer digits",
    ),
    row(
        REDIS,
        "*",
        EqualAfter(|text| text.replace(", with args beginning with: ", "")),
        "Redis 8 has a shorter error for an unknown command without arguments",
    ),
    row(
        REDIS,
        "XREAD",
        Contain("-ERR Unbalanced", "-ERR Unbalanced"),
        "Redis 8 names `+` in this error",
    ),
    row(
        REDIS,
        "HEXPIREAT,HGETEX,HSETEX,MSETEX,XNACK",
        SameErrorCode,
        "errors about a wrong number of fields, keys or IDs have other texts",
    ),
    row(
        REDIS,
        "BITCOUNT,CLIENT KILL,CLIENT LIST",
        Contain("-ERR syntax error", ""),
        "Pollux also has the syntax of Valkey",
    ),
    row(
        REDIS,
        "XINFO STREAM",
        Contain("nacked-count", "\"name\" \"\" \"seen-time\" :0 "),
        "in a payload of Pollux, released entries belong to the consumer with the empty name",
    ),
    row(
        REDIS,
        "RESTORE (OWN PAYLOAD)",
        Contain("-ERR Bad data format", "+OK"),
        "Redis 8.8 refuses its own payload of a stream with an empty node",
    )
    .with_other_data(),
    row(VALKEY, "*", SameErrorCode, "Pollux has the error texts of Redis"),
    row(
        VALKEY,
        "EVAL,EVAL_RO,EVALSHA,EVALSHA_RO,FCALL,FCALL_RO",
        EqualAfter(without_product),
        "errors that a script catches have the texts of Redis",
    ),
    row(
        VALKEY,
        "ACL LIST,ACL GETUSER",
        EqualAfter(|text| text.replace(" \"databases\" \"alldbs\"", "").replace("alldbs ", "")),
        "Pollux shows no rule for a user with all databases",
    ),
    row(
        VALKEY,
        "CLUSTER KEYSLOT,READONLY,READWRITE",
        Contain("", "cluster support disabled"),
        "Valkey has these commands without a cluster",
    ),
    row(
        VALKEY,
        "CLIENT PAUSE,CLIENT UNBLOCK,CLUSTER REPLICATE,SCRIPT DEBUG",
        Contain("", "wrong number of arguments"),
        "Valkey takes more arguments",
    )
    .with_other_data(),
    row(VALKEY, "LOLWUT", Contain("-ERR", "Pollux"), "Valkey checks the arguments of its picture"),
    row(VALKEY, "SCAN", Contain("-ERR unknown type name", "["), "Valkey refuses an unknown type"),
    row(
        VALKEY,
        "GETEX",
        Contain("-ERR invalid expire time", ""),
        "Valkey checks arguments before the key",
    ),
    row(
        VALKEY,
        "GETEX",
        Contain("-ERR value is not an integer", ""),
        "Valkey checks arguments before the key",
    ),
    row(VALKEY, OF_FIELDS, Contain("-ERR", "-WRONGTYPE"), "Valkey checks arguments before the key"),
    row(
        VALKEY,
        OF_FIELDS,
        Contain("[", "-ERR Mandatory argument FIELDS"),
        "Valkey takes any word in place of FIELDS",
    )
    .with_other_data(),
    row(
        VALKEY,
        "*",
        Contain("is not a float", ""),
        "Valkey refuses hexadecimal weights and bounds, and a space before them",
    )
    .with_other_data(),
    row(
        VALKEY,
        "PING",
        EqualAfter(expired_as_deleted),
        "for a deadline in the past, Valkey publishes `expired` where Redis publishes `del`",
    ),
    row(
        VALKEY,
        OF_FIELDS,
        Contain("-WRONGTYPE", "-ERR"),
        "Valkey checks the key before the deadline",
    ),
    row(VALKEY, "HSETEX", Contain(":0", "-ERR"), "Valkey checks the key before the deadline"),
    row(
        VALKEY,
        "CLIENT LIST",
        Contain("-ERR client-id should be greater", ""),
        "Valkey refuses an ID below 1",
    ),
    row(
        VALKEY,
        "ZRANGE",
        EqualAfter(|text| with_numbers(text, |it| format!("{it:.11e}"))),
        "a stored distance from the center of a polygon may differ in its last digits",
    )
    .with_other_data(),
    row(
        BOTH,
        "ACL CAT",
        Contain("\"msetex\"", "\"delifeq\" \"digest\""),
        "Pollux has the string commands of both peers",
    ),
    row(
        VALKEY,
        "HGETEX",
        Contain("[", "-NOPERM No permissions to access a key"),
        "Valkey lets a user who may only read a key change the deadlines of its fields",
    )
    .with_other_data(),
    row(
        BOTH,
        "PFADD",
        Contain("(fails again) -INVALIDOBJ", ":"),
        "the peers keep a part of an earlier PFADD that failed on a damaged sketch",
    )
    .with_other_data(),
    row(
        BOTH,
        "BLPOP,BRPOP,BLMPOP,BLMOVE,BRPOPLPUSH,BZPOPMIN,BZPOPMAX,BZMPOP",
        Contain("(waits)", "(is served)"),
        "the peers do not wake a client when a stored result replaces a value of another type",
    )
    .with_other_data(),
    row(
        BOTH,
        "SORT,SORT_RO",
        Contain("-ERR One or more scores", ""),
        "the peers refuse a weight that begins with a NUL",
    )
    .with_other_data(),
];

/// The words of a reply, with each number in this format.
fn with_numbers(text: &str, format: fn(f64) -> String) -> String {
    let round = |word: &str| word.parse::<f64>().map_or_else(|_| word.to_owned(), format);
    text.split(['"', ',', ' ', ']']).map(round).collect::<Vec<_>>().join(" ")
}

fn without_product(text: &str) -> String {
    text.replace("Lua redis lib command", "Command").replace("Redis ", "").replace("Valkey ", "")
}

fn expired_as_deleted(text: &str) -> String {
    let mut messages: Vec<String> =
        text.split("  ").map(|it| it.replace("expired", "del")).collect();
    messages.sort();
    messages.concat()
}

pub(in crate::differential) fn accepted(
    release: Release,
    command: &str,
    peer: &str,
    pollux: &str,
) -> Option<&'static Accepted> {
    ACCEPTED.iter().find(|row| {
        row.releases.contains(&release)
            && row.commands.split(',').any(|name| name == "*" || name == command)
            && match row.test {
                Contain(theirs, ours) => peer.contains(theirs) && pollux.contains(ours),
                EqualAfter(change) => change(peer) == change(pollux),
                SameErrorCode => {
                    peer.starts_with('-') && peer.split(' ').next() == pollux.split(' ').next()
                }
            }
    })
}

/// Whether the command is left out, because the servers would be out of step afterwards.
pub(in crate::differential) fn is_unsent(
    release: Release,
    command: &str,
    args: &[Vec<u8>],
    is_queued: bool,
) -> bool {
    let count =
        |word: &str| args.iter().filter(|arg| arg.eq_ignore_ascii_case(word.as_bytes())).count();
    match (release, command) {
        // Valkey aborts the transaction.
        (Release::Valkey9, "MULTI" | "WATCH" | "CLIENT REPLY") => is_queued,
        // Valkey takes a key named FIELDS for the keyword too. Redis does not.
        (Release::Valkey9, "HGETEX" | "HSETEX") => {
            args.get(1).is_some_and(|key| key.eq_ignore_ascii_case(b"FIELDS"))
        }
        // With a negative offset, Valkey returns members of a large sorted set. Redis returns none.
        (Release::Valkey9, _) if command.starts_with("ZR") => args
            .windows(2)
            .any(|pair| pair[0].eq_ignore_ascii_case(b"LIMIT") && pair[1].starts_with(b"-")),
        // Each server would take IDs from its own clock, unless the stream `y` begins in the future.
        (Release::Redis8, "XADD") if count("y") > 0 => {
            !args.get(2).is_some_and(|word| word == b"NOMKSTREAM" || word == b"9000000000000-0")
        }
        (Release::Redis8, "XADD") => count("*") > 0,
        // If the string grows and no value fits, only Pollux invalidates the caches of clients.
        (Release::Redis8 | Release::Valkey9, "BITFIELD") => count("FAIL") > 0,
        // Redis sends two replies if the digest is malformed.
        (Release::Redis8, "SET") => {
            count("GET") > 0
                && args.windows(2).any(|pair| {
                    pair[0].to_ascii_uppercase().starts_with(b"IFD") && pair[1].len() != 16
                })
        }
        // An event of Redis about deadlines names a repeated field twice.
        (Release::Redis8, "HEXPIREAT" | "HSETEX" | "HGETEX") => count("a") > 1 || count("b") > 1,
        _ => false,
    }
}

/// Whether the command is never sent for a key that is due: Redis 8 publishes `expired` before RESTORE replaces the key.
pub(in crate::differential) fn avoids_due_keys(release: Release, command: &str) -> bool {
    release == Release::Redis8 && command.starts_with("RESTORE")
}

/// Whether the digests of the value in this payload may differ: Valkey leaves the deadlines of fields out.
pub(in crate::differential) fn is_other_digest(release: Release, of_pollux: &[u8]) -> bool {
    release == Release::Valkey9 && !payload::is_legible(release, of_pollux)
}

/// Whether these replies to OBJECT ENCODING may differ.
pub(in crate::differential) fn is_other_encoding(
    release: Release,
    peer: &[u8],
    pollux: &[u8],
) -> bool {
    match (peer, pollux) {
        // Valkey has no compact hash with deadlines, and Redis converts a hash before it knows which fields are new.
        (b"hashtable", b"listpackex") => BOTH.contains(&release),
        // Redis keeps this encoding after the last deadline is gone.
        (b"listpackex", b"listpack") => release == Release::Redis8,
        // Valkey embeds longer strings.
        (b"embstr", b"raw") => release == Release::Valkey9,
        _ => false,
    }
}

/// Whether this field of XINFO may differ. `fields`: the names and values in the peer's reply.
pub(in crate::differential) fn is_other_field(
    release: Release,
    name: &[u8],
    fields: &[Frame],
) -> bool {
    let id = |name: &[u8]| -> Option<(u64, u64)> {
        let value = fields.chunks(2).find(|pair| pair[0].text() == Some(name))?.get(1)?;
        let (ms, sequence) = str::from_utf8(value.text()?).ok()?.split_once('-')?;
        ms.parse().ok().zip(sequence.parse().ok())
    };
    match name {
        // Valkey counts trimmed entries in the lag of a group.
        b"lag" => release == Release::Valkey9,
        // The peers keep an empty first node if its last entry was deleted, and MINID has trimmed the other entries.
        b"radix-tree-keys" | b"radix-tree-nodes" if BOTH.contains(&release) => {
            let (deleted, first) = (id(b"max-deleted-entry-id"), id(b"recorded-first-entry-id"));
            let zero = Some((0, 0));
            deleted > zero && (first == zero || deleted < first)
        }
        _ => false,
    }
}
