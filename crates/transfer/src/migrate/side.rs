//! One side of a migration: sends each request to the master of its key, and follows the redirects of a Redis Cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use base::{Grouping, SlotSet};
use remote::{Connection, Info, Signals, fence};
use wire::resp::response::{Response, encode_command};

use super::server::{Layout, Server, address_seen_from, at};

/// The [`Side::version`] of the instance, which has all commands and formats whatever its INFO shows.
pub(super) const INSTANCE_VERSION: u32 = u32::MAX;
const REDIRECTS_COUNT_MAX: usize = 8;
/// The deepest reply is that of FUNCTION LIST: libraries, a library, its functions, a function, its flags.
const REPLY_DEPTH_MAX: usize = 5;
/// A fenced server refuses to queue a write, but queues a script. The fence is lifted only inside the transaction.
const CALL: &[u8] = b"return redis.call(unpack(ARGV))";
const THROTTLE_STEP: Duration = Duration::from_millis(50);

/// The words of a command.
pub(super) type Command = Vec<Vec<u8>>;

pub(super) fn command(words: &[&[u8]]) -> Command {
    words.iter().map(|word| word.to_vec()).collect()
}

/// Commands for one key.
#[derive(Debug)]
pub(super) struct Request<'k> {
    pub(super) key: &'k [u8],
    pub(super) commands: Vec<Command>,
    /// The commands run as one transaction, and only their errors are of interest.
    pub(super) is_write: bool,
}

#[derive(Debug)]
pub(super) struct Master {
    pub(super) address: String,
    pub(super) slots: SlotSet,
    pub(super) connection: Connection,
    /// As of the last [`Side::refresh`].
    pub(super) info: Info,
    db: u16,
    fence: Option<fence::Setting>,
}

impl Master {
    pub(super) fn new(address: String, slots: SlotSet, mut connection: Connection) -> Master {
        connection.data_limits.depth_max = REPLY_DEPTH_MAX;
        Master { address, slots, connection, info: Info::default(), db: 0, fence: None }
    }

    /// An error reply is an error.
    pub(super) fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Response, String> {
        match self.connection.call(words) {
            Ok(Response::Error(why)) | Err(why) => Err(at(&self.address)(why)),
            Ok(reply) => Ok(reply),
        }
    }

    /// Fails if the server is not fenced.
    pub(super) fn read_fence(&mut self) -> Result<fence::Setting, String> {
        let setting =
            fence::Setting::read(&mut self.connection).flatten().map_err(at(&self.address))?;
        Some(setting)
            .filter(fence::Setting::is_fence)
            .ok_or_else(|| format!("{} takes writes again", self.address))
    }

    /// Returns whether the server has the database.
    pub(super) fn select(&mut self, db: u16) -> Result<bool, String> {
        if self.db != db {
            match self.call(&["SELECT", &db.to_string()]) {
                Err(why) if why.contains("DB index") || why.contains("cluster mode") => {
                    return Ok(false);
                }
                selected => _ = selected?,
            }
            self.db = db;
        }
        Ok(true)
    }

    /// Appends a request. Returns, for each reply, whether the caller wants that reply.
    fn encode(&self, request: &Request<'_>, is_asking: bool, out: &mut Vec<u8>) -> Vec<bool> {
        let mut wanted = Vec::new();
        let mut put = |words: &[&[u8]]| {
            encode_command(out, words);
            wanted.push(words != [b"ASKING"]);
        };
        let fence = self.fence.as_ref().filter(|_| request.is_write);
        let is_transaction = fence.is_some() || request.is_write && request.commands.len() > 1;
        if is_transaction {
            if is_asking {
                put(&[b"ASKING"]);
            }
            put(&[b"MULTI"]);
        }
        let mut head: &[&[u8]] = &[];
        let script = [b"EVAL", CALL, b"1", request.key];
        if let Some(fence) = fence {
            put(&[b"CONFIG", b"SET", fence.name.as_bytes(), b"0"]);
            head = &script;
        }
        for command in &request.commands {
            if is_asking && !is_transaction {
                put(&[b"ASKING"]);
            }
            put(&Vec::from_iter(head.iter().copied().chain(command.iter().map(Vec::as_slice))));
        }
        if let Some(fence) = fence {
            put(&[b"CONFIG", b"SET", fence.name.as_bytes(), fence.value.as_bytes()]);
        }
        if is_transaction {
            put(&[b"EXEC"]);
        }
        wanted
    }
}

#[derive(Debug)]
pub(super) struct Side {
    pub(super) masters: Vec<Master>,
    /// As of the last [`Side::refresh`].
    pub(super) grouping: Grouping,
    /// The oldest major version of Redis among the masters.
    pub(super) version: u32,
    /// Bounds the replies. 0: no limit.
    pub(super) bytes_per_second: u64,
    signals: Arc<Signals>,
}

impl Side {
    pub(super) fn new(masters: Vec<Master>, signals: &Arc<Signals>) -> Result<Side, String> {
        let mut side = Side {
            masters,
            grouping: Grouping::NONE,
            version: 0,
            bytes_per_second: 0,
            signals: Arc::clone(signals),
        };
        side.refresh()?;
        side.version = side.masters.iter().map(|it| it.info.major_version()).min().unwrap_or(0);
        Ok(side)
    }

    /// `is_fenced`: the migration has fenced the server, so writes must pass that fence.
    pub(super) fn of_server(
        server: &Server,
        layout: &Layout,
        is_fenced: bool,
    ) -> Result<Side, String> {
        let mut masters = Vec::new();
        for (address, slots) in &layout.masters {
            let mut master = Master::new(address.clone(), slots.clone(), server.connect(address)?);
            master.fence = is_fenced.then(|| master.read_fence()).transpose()?;
            masters.push(master);
        }
        Side::new(masters, &server.signals)
    }

    /// Asks each master for its INFO. Fails if a master has lost its role or is loading, or if its clock was set.
    pub(super) fn refresh(&mut self) -> Result<(), String> {
        for Master { address, connection, info, .. } in &mut self.masters {
            let former = std::mem::replace(info, connection.info().map_err(at(address))?);
            if clock_steps(&former).is_some() && clock_steps(&former) != clock_steps(info) {
                return Err(format!("the clock of {address} was set"));
            }
            if info.field("role") == Some("slave") {
                return Err(format!("{address} has become a replica"));
            }
            if info.number("loading") == Some(1) {
                return Err(format!("{address} is loading its data"));
            }
        }
        let text = self.masters.iter().find_map(|it| it.info.field(Grouping::INFO_FIELD));
        self.grouping = text.and_then(|it| Grouping::parse(it.as_bytes())).unwrap_or_default();
        Ok(())
    }

    pub(super) fn sum(&self, of: impl Fn(&Info) -> u64) -> u64 {
        self.masters.iter().map(|master| of(&master.info)).fold(0, u64::saturating_add)
    }

    pub(super) fn dbs(&self) -> BTreeSet<u16> {
        self.masters.iter().flat_map(|master| master.info.databases()).map(|it| it.db).collect()
    }

    /// Selects the database for later requests. Returns whether the side has the database.
    pub(super) fn select(&mut self, db: u16) -> Result<bool, String> {
        self.masters.iter_mut().try_fold(true, |has_it, master| Ok(master.select(db)? && has_it))
    }

    /// Runs read-only commands for each key.
    pub(super) fn ask(
        &mut self,
        keys: &[&[u8]],
        commands: impl Fn(&[u8]) -> Vec<Command>,
    ) -> Result<Vec<Vec<Response>>, String> {
        let requests =
            keys.iter().map(|key| Request { key, commands: commands(key), is_write: false });
        self.run(&Vec::from_iter(requests))
    }

    /// Returns the replies to each request. An error reply that is not about its key is an error.
    pub(super) fn run(&mut self, requests: &[Request<'_>]) -> Result<Vec<Vec<Response>>, String> {
        let begun = Instant::now();
        let mut outputs = vec![Vec::new(); self.masters.len()];
        let mut sent = Vec::with_capacity(requests.len());
        for request in requests {
            let slot = self.grouping.slot_of(request.key);
            let index = self.masters.iter().position(|it| it.slots.contains(slot)).unwrap_or(0);
            sent.push((index, self.masters[index].encode(request, false, &mut outputs[index])));
        }
        for (master, output) in self.masters.iter_mut().zip(&outputs) {
            master.connection.write(output).map_err(at(&master.address))?;
        }
        let received = sent.iter().map(|(index, wanted)| self.receive(*index, wanted));
        let mut all = received.collect::<Result<Vec<_>, _>>()?;
        for ((request, (index, _)), replies) in requests.iter().zip(sent).zip(&mut all) {
            self.follow_redirects(request, index, replies)?;
        }
        self.throttle(begun, all.iter().flatten());
        Ok(all)
    }

    fn receive(&mut self, index: usize, wanted: &[bool]) -> Result<Vec<Response>, String> {
        let Master { address, connection, .. } = &mut self.masters[index];
        let replies = connection.replies(wanted.len()).map_err(at(address))?;
        Ok(replies
            .into_iter()
            .zip(wanted)
            .filter_map(|(it, is_wanted)| is_wanted.then_some(it))
            .collect())
    }

    fn follow_redirects(
        &mut self,
        request: &Request<'_>,
        mut index: usize,
        replies: &mut Vec<Response>,
    ) -> Result<(), String> {
        for _ in 0..REDIRECTS_COUNT_MAX {
            let Some(error) = first_error(replies) else { return Ok(()) };
            let reporter = &self.masters[index].address;
            let failed = || format!("{reporter}: {error:.200}");
            let (is_asking, target) = match error.split(' ').collect::<Vec<_>>()[..] {
                ["ERR" | "WRONGTYPE" | "NOPERM" | "OOM", ..] => return Ok(()),
                [kind @ ("ASK" | "MOVED"), _, target] => (kind == "ASK", target),
                _ => return Err(failed()),
            };
            let (host, port) = target.rsplit_once(':').ok_or_else(failed)?;
            let target = address_seen_from(reporter, host, port);
            index = self.masters.iter().position(|it| it.address == target).ok_or_else(failed)?;
            if !is_asking {
                let slot = self.grouping.slot_of(request.key);
                self.masters.iter_mut().for_each(|master| master.slots.remove(slot));
                self.masters[index].slots.insert(slot);
            }
            let mut output = Vec::new();
            let wanted = self.masters[index].encode(request, is_asking, &mut output);
            self.masters[index].connection.write(&output).map_err(at(&target))?;
            *replies = self.receive(index, &wanted)?;
        }
        Err("the masters of the cluster do not agree on the owner of a slot".to_owned())
    }

    fn throttle<'r>(&self, begun: Instant, replies: impl Iterator<Item = &'r Response>) {
        if self.bytes_per_second == 0 {
            return;
        }
        let bytes = replies.map(bytes_of).sum::<usize>() as u64;
        let due = begun + Duration::from_micros(bytes * 1_000_000 / self.bytes_per_second);
        while let Some(left) = due.checked_duration_since(Instant::now())
            && !self.signals.is_cancelled()
        {
            thread::sleep(left.min(THROTTLE_STEP));
        }
    }
}

/// How often the clock of a Pollux master was set. Each step changes the dates of all its deadlines, and no feed names those keys.
pub(super) fn clock_steps(info: &Info) -> Option<u64> {
    info.number("pollux_clock_steps")
}

/// Also looks into the reply of EXEC.
pub(super) fn first_error(replies: &[Response]) -> Option<&str> {
    replies.iter().find_map(|reply| match reply {
        Response::Error(text) => Some(text.as_str()),
        Response::Array(replies) => first_error(replies),
        _ => None,
    })
}

/// About the size of a reply on the network.
fn bytes_of(reply: &Response) -> usize {
    8 + match reply {
        Response::Array(items) => items.iter().map(bytes_of).sum(),
        reply => reply.as_bytes().map_or(0, <[u8]>::len),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::link::tests::{nested, with_replies};

    #[test]
    fn replies_have_at_most_five_levels() {
        let (_server, connection) = with_replies(&[5, 6].map(nested).concat());
        let mut master = Master::new("old".to_owned(), SlotSet::all(), connection);
        assert_eq!([(); 2].map(|()| master.call(&["PING"]).is_ok()), [true, false]);
    }
}
