//! One command whose keys are in several shards, inside a transaction.
//!
//! | commands | method | cost |
//! |---|---|---|
//! | MSET, DEL, SUNIONSTORE, FLUSHDB, ... | the parts from `split` | as outside of a transaction |
//! | LMOVE, SMOVE, pops from several keys | commands on single keys | one element |
//! | RENAME | DUMP, DEL and RESTORE | the size of the source |
//! | all others, such as COPY and BITOP | one shard runs the command on copies | the size of the sources and the result |

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use catalog::routing::{Routing, routing};
use catalog::{Args, CommandSpec, KeyFlag};
use transactions::coordinator::Links;
use transactions::message::{self, Failure, Request, Response};
use wire::resp::reply::ErrorReply;

use super::plan;
use super::run::{Replied, Run, command_of, error_reply};
use crate::request::Command;
use crate::split::{Raw, is_nothing, reads_streams};

/// The most bytes of values that one command may copy between shards.
const COPY_BYTES_MAX: usize = 256 << 20;
const TOO_LARGE: &str =
    "ERR This command would copy more than 256 MiB between shards. Give its keys the same hash tag";

fn is_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-")
}

/// The command that gives a key the state which DUMP and PEXPIRETIME have shown.
fn restore(key: &[u8], dump: &[u8], deadline: &[u8]) -> Vec<Vec<u8>> {
    let deadline = Raw(deadline).integer().unwrap_or(0).max(0).to_string();
    let words: &[&[u8]] = match Raw(dump).text() {
        Ok(payload) => &[b"RESTORE", key, deadline.as_bytes(), payload, b"REPLACE", b"ABSTTL"],
        Err(_) => &[b"DEL", key],
    };
    words.iter().map(|word| word.to_vec()).collect()
}

/// The keys that the BY and GET patterns of SORT name for these elements.
fn pattern_keys(args: &Args<'_>, elements: &[&[u8]]) -> Result<Vec<Vec<u8>>, Failure> {
    let (mut keys, mut bytes) = (Vec::new(), 0);
    for at in (3..args.len()).filter(|at| args.is(at - 1, "BY") || args.is(at - 1, "GET")) {
        let mut halves = args.key(at).splitn(2, |byte| *byte == b'*');
        let (Some(prefix), Some(rest)) = (halves.next(), halves.next()) else { continue };
        // `->` begins the name of a field, if anything follows.
        let end = rest.windows(3).position(|it| it.starts_with(b"->")).unwrap_or(rest.len());
        for element in elements {
            let key = [prefix, element, &rest[..end]].concat();
            bytes += key.len() + size_of_val(&key);
            if bytes > COPY_BYTES_MAX {
                return Err(Failure::Refused(TOO_LARGE.to_owned()));
            }
            keys.push(key);
        }
    }
    Ok(keys)
}

fn borrowed(words: &[Vec<u8>]) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}

impl Run<'_> {
    pub(super) async fn across(
        &mut self,
        spec: &'static CommandSpec,
        command: &Command,
    ) -> Replied {
        let args = command.args();
        let is_split =
            matches!(routing(spec), Routing::Split | Routing::AllShards) || reads_streams(spec);
        if is_split && let Some(reply) = self.split(spec, command).await? {
            return Ok(reply);
        }
        match spec.name {
            "lmove" | "blmove" | "rpoplpush" | "brpoplpush" => self.move_element(spec, &args).await,
            "rename" => self.rename(args.key(1), args.key(2)).await,
            "smove" => self.move_member(&args).await,
            "blpop" | "brpop" | "bzpopmin" | "bzpopmax" | "lmpop" | "zmpop" | "blmpop"
            | "bzmpop" => self.pop_first(spec, &args).await,
            "sort" | "sort_ro" if plan::locks_of(command).all => {
                let elements = self.call(&[b"SORT_RO", args.key(1), b"BY", b"nosort"]).await?;
                self.on_copies(
                    spec,
                    &args,
                    &pattern_keys(&args, &Raw(&elements).texts().unwrap_or_default())?,
                )
                .await
            }
            _ => self.on_copies(spec, &args, &[]).await,
        }
    }

    async fn move_element(&mut self, spec: &CommandSpec, args: &Args<'_>) -> Replied {
        let (from, to, has_ends) = (args.key(1), args.key(2), spec.name.ends_with("lmove"));
        let is_end = |at| args.is(at, "LEFT") || args.is(at, "RIGHT");
        let is_valid = (!has_ends || is_end(3) && is_end(4))
            && (!spec.name.starts_with('b')
                || args.deadline(args.len() - 1, base::UnixMs(0)).is_ok());
        if !is_valid
            || !Raw(&self.call(&[b"LLEN", from]).await?).integer().is_ok_and(|length| length > 0)
        {
            // Nothing moves, and the source's shard knows the reply.
            let mut words = args.from(0);
            words[2] = from;
            return self.call(&words).await;
        }
        let length = self.call(&[b"LLEN", to]).await?;
        if is_error(&length) {
            return Ok(length);
        }
        let pop = if has_ends && args.is(3, "LEFT") { b"LPOP" } else { b"RPOP" };
        let push = if has_ends && args.is(4, "RIGHT") { b"RPUSH" } else { b"LPUSH" };
        let reply = self.call(&[pop, from]).await?;
        if let Ok(element) = Raw(&reply).text() {
            self.write(&[push, to, element]).await?;
        }
        Ok(reply)
    }

    async fn move_member(&mut self, args: &Args<'_>) -> Replied {
        let (from, to, member) = (args.key(1), args.key(2), args.key(3));
        for key in [from, to] {
            let size = self.call(&[b"SCARD", key]).await?;
            if is_error(&size) || key == from && size == b":0\r\n" {
                return Ok(size);
            }
        }
        let reply = self.call(&[b"SREM", from, member]).await?;
        if reply == b":1\r\n" {
            self.write(&[b"SADD", to, member]).await?;
        }
        Ok(reply)
    }

    async fn rename(&mut self, from: &[u8], to: &[u8]) -> Replied {
        let shard = plan::owner(self.map.slot_of(from), self.map)?;
        let commands =
            ["DUMP", "PEXPIRETIME", "DEL"].map(|name| command_of(&[name.as_bytes(), from]));
        let replies = self.send(&commands.each_ref().map(|it| (shard, it)), false).await?;
        if is_nothing(&replies[0]) {
            return Ok(error_reply(&ErrorReply::new("ERR no such key")));
        }
        if replies[0].len() > COPY_BYTES_MAX || is_error(&replies[0]) {
            return Err(Failure::Refused(TOO_LARGE.to_owned()));
        }
        expect_success(&replies[2])?;
        self.write(&borrowed(&restore(to, &replies[0], &replies[1]))).await?;
        Ok(b"+OK\r\n".to_vec())
    }

    /// Tries one key after the other.
    async fn pop_first(&mut self, spec: &CommandSpec, args: &Args<'_>) -> Replied {
        let (mut keys, mut words, mut reply) = (Vec::new(), args.from(0), Vec::new());
        let _ = catalog::keys(spec, args, |at, _| keys.push(at));
        let first = keys[0];
        words.drain(first + 1..first + keys.len());
        if spec.name.ends_with("mpop") {
            words[first - 1] = b"1";
        }
        if !spec.accepts(words.len()) {
            return Ok(error_reply(&ErrorReply::SYNTAX));
        }
        for at in keys {
            words[first] = args.key(at);
            reply = self.call(&words).await?;
            if !is_nothing(&reply) {
                break;
            }
        }
        Ok(reply)
    }

    /// Copies the values to an empty keyspace, runs the command there, and writes the changed keys back.
    /// `others` are keys that the command reads without naming them.
    async fn on_copies(
        &mut self,
        spec: &CommandSpec,
        args: &Args<'_>,
        others: &[Vec<u8>],
    ) -> Replied {
        let db_option = (3..args.len() - 1).rfind(|at| spec.name == "copy" && args.is(*at, "DB"));
        let target_db = db_option.and_then(|at| self.database(args.int32(at + 1)).ok());
        // Each key with its database, and whether the command may change the key.
        let mut keys: BTreeMap<(u16, &[u8]), bool> =
            others.iter().map(|key| ((self.db, key.as_slice()), false)).collect();
        let mut sources = BTreeSet::from_iter(keys.keys().copied());
        let _ = catalog::keys(spec, args, |at, flags| {
            let db = target_db.filter(|_| at == 2).unwrap_or(self.db);
            sources.extend((!flags.contains(KeyFlag::Ow)).then_some((db, args.key(at))));
            *keys.entry((db, args.key(at))).or_default() |= !flags.contains(KeyFlag::Ro);
        });
        let (mut commands, mut bytes) = (Vec::new(), 0);
        for &(db, key) in keys.keys() {
            if !sources.contains(&(db, key)) {
                commands.extend(self.stand_in(db, key).await?);
                continue;
            }
            let dump = self.call_in(db, &[b"DUMP", key]).await?;
            bytes += dump.len();
            if bytes > COPY_BYTES_MAX || is_error(&dump) {
                return Err(Failure::Refused(TOO_LARGE.to_owned()));
            }
            if !is_nothing(&dump) {
                let deadline = self.call_in(db, &[b"PEXPIRETIME", key]).await?;
                commands.push(self.message(db, &borrowed(&restore(key, &dump, &deadline))));
            }
        }
        keys.retain(|_, may_change| *may_change);
        let look = |&(db, key): &(u16, &[u8])| {
            [self.message(db, &[b"DUMP", key]), self.message(db, &[b"PEXPIRETIME", key])]
        };
        let (copies, looks): (usize, Vec<_>) =
            (commands.len(), keys.keys().flat_map(look).collect());
        commands
            .extend([looks.clone(), vec![self.message(self.db, &args.from(0))], looks].concat());
        let count = commands.len();
        let replies = match self.attempt.links.call(self.home, Request::Compute(commands)).await {
            Some(Response::Done { replies, .. }) if replies.len() == count => replies,
            Some(Response::Failed(failure)) => return Err(failure),
            _ => return Err(Failure::Unavailable),
        };
        let (before, after) = replies.split_at(copies + 2 * keys.len());
        before.iter().chain(&after[1..]).try_for_each(|reply| expect_success(reply))?;
        for (&(db, key), (before, after)) in
            keys.keys().zip(before[copies..].chunks(2).zip(after[1..].chunks(2)))
        {
            if before != after {
                let words = restore(key, &after[0], &after[1]);
                expect_success(&self.call_in(db, &borrowed(&words)).await?)?;
            }
        }
        Ok(after[0].clone())
    }

    /// The command that makes a small substitute for a key which is only overwritten. No result equals its random value.
    async fn stand_in(&mut self, db: u16, key: &[u8]) -> Result<Option<message::Command>, Failure> {
        let deadline = Raw(&self.call_in(db, &[b"PEXPIRETIME", key]).await?).integer();
        let value: [u8; 16] = base::random::bytes().map_err(|_| Failure::Unavailable)?;
        Ok(match deadline.map_err(|error| Failure::Refused(error.to_string()))? {
            -2 => None,
            -1 => Some(self.message(db, &[b"SET", key, &value])),
            at => {
                Some(self.message(db, &[b"SET", key, &value, b"PXAT", at.to_string().as_bytes()]))
            }
        })
    }

    async fn call_in(&mut self, db: u16, words: &[&[u8]]) -> Replied {
        let selected = mem::replace(&mut self.db, db);
        let result = self.call(words).await;
        self.db = selected;
        result
    }

    /// Runs a write that must not fail, because another half of the same command may have run.
    async fn write(&mut self, words: &[&[u8]]) -> Result<(), Failure> {
        expect_success(&self.call(words).await?)
    }
}

fn expect_success(reply: &[u8]) -> Result<(), Failure> {
    match reply.strip_prefix(b"-") {
        Some(error) => Err(Failure::Refused(String::from_utf8_lossy(error).trim_end().to_owned())),
        None => Ok(()),
    }
}
