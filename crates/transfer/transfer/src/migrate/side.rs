//! One side of a migration: sends each request to the master of its key, and follows the redirects of a Redis Cluster.

mod master;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use base::Grouping;
use image::admit::Gates;
use remote::{Info, Signals};
use wire::resp::response::Response;

pub(super) use self::master::{MARK, Master, SCRIPT_WORDS_MAX};
use self::master::{Purpose, Writing};
use super::backlog::Position;
use super::room::Room;
use super::server::{Layout, Server, address_seen_from, at};
use crate::keys::parts::bytes_of;

/// The [`Side::version`] of the instance, which has all commands and formats whatever its INFO shows.
pub(super) const INSTANCE_VERSION: u32 = u32::MAX;
const REDIRECTS_COUNT_MAX: usize = 8;
const THROTTLE_STEP: Duration = Duration::from_millis(50);

/// The words of a command.
pub(super) type Command = Vec<Vec<u8>>;

pub(super) fn command(words: &[&[u8]]) -> Command {
    words.iter().map(|word| word.to_vec()).collect()
}

/// About the memory that a command takes in a server.
pub(super) fn bytes_of_command(words: &[Vec<u8>]) -> usize {
    words.iter().map(|word| word.len() + size_of::<Vec<u8>>()).sum()
}

/// Commands for one key.
#[derive(Debug)]
pub(super) struct Request<'k> {
    pub(super) key: &'k [u8],
    pub(super) commands: Vec<Command>,
}

/// The offset of each master's stream before and after a read.
#[derive(Debug)]
pub(super) struct Window {
    pub(super) start: Vec<u64>,
    pub(super) end: Vec<u64>,
}

/// Commands for one master, with one of their keys.
type Routed<'a> = (usize, &'a [u8], Vec<&'a Command>);

#[derive(Debug)]
pub(super) struct Side {
    pub(super) masters: Vec<Master>,
    /// As of the last [`Side::refresh`], as is `room`.
    pub(super) grouping: Grouping,
    pub(super) room: Room,
    room_of_clients: Room,
    /// Keys may move between masters, and a command takes keys of one slot only.
    pub(super) is_cluster: bool,
    /// The replication streams are followed, so reads ask for their offsets.
    pub(super) has_offsets: bool,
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
            room: Room::UNLIMITED,
            room_of_clients: Room::UNLIMITED,
            is_cluster: false,
            has_offsets: false,
            version: 0,
            bytes_per_second: 0,
            signals: Arc::clone(signals),
        };
        side.refresh()?;
        side.version = side.masters.iter().map(|it| it.info.major_version()).min().unwrap_or(0);
        side.is_cluster =
            side.masters.len() > 1 || side.masters.iter().any(|it| it.info.is_cluster());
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
            let fence = is_fenced.then(|| master.read_fence()).transpose()?;
            master.writing = fence.map_or(Writing::Marked, Writing::Fenced);
            masters.push(master);
        }
        Side::as_guest(masters, &server.signals)
    }

    /// As [`Side::new`]. Reads also respect the limits that the servers have for their clients.
    pub(super) fn as_guest(
        mut masters: Vec<Master>,
        signals: &Arc<Signals>,
    ) -> Result<Side, String> {
        let mut room_of_clients = Room::UNLIMITED;
        for Master { address, connection, .. } in &mut masters {
            let room = Room::of_clients(connection).map_err(at(address))?;
            room_of_clients = room_of_clients.min(room);
        }
        let side = Side::new(masters, signals)?;
        Ok(Side { room: side.room.min(room_of_clients), room_of_clients, ..side })
    }

    /// Asks each master for its INFO. Fails if a master has lost its role or is loading, or if its clock
    /// or its key groups were set.
    pub(super) fn refresh(&mut self) -> Result<(), String> {
        for Master { address, connection, info, may_follow, .. } in &mut self.masters {
            let former = std::mem::replace(info, connection.info().map_err(at(address))?);
            if *may_follow {
                continue;
            }
            if clock_steps(&former).is_some() && clock_steps(&former) != clock_steps(info) {
                return Err(format!("the clock of {address} was set"));
            }
            if former.fields().next().is_some() && grouping(&former) != grouping(info) {
                return Err(format!("the key groups of {address} have changed"));
            }
            if info.field("role") == Some("slave") {
                return Err(format!("{address} has become a replica"));
            }
            if info.number("loading") == Some(1) {
                return Err(format!("{address} is loading its data"));
            }
        }
        let rooms = self.masters.iter().map(|master| Room::of_memory(&master.info));
        self.room = rooms.fold(self.room_of_clients, Room::min);
        let text = self.masters.iter().find_map(|it| grouping(&it.info));
        self.grouping = text.and_then(|it| Grouping::parse(it.as_bytes())).unwrap_or_default();
        Ok(())
    }

    /// The parameters of [`Gates`] that a master of the instance has off, or does not know.
    pub(super) fn closed_gates(&mut self) -> Result<BTreeSet<String>, String> {
        let mut closed = BTreeSet::new();
        for Master { address, connection, .. } in &mut self.masters {
            let words = connection.ask(&["CONFIG", "GET", "enable-*"]).map_err(at(address))?;
            let is_on =
                |name: &str| words.as_chunks().0.iter().any(|[it, on]| it == name && on == "yes");
            closed.extend(Gates::PARAMETERS.into_iter().filter(|it| !is_on(it)).map(str::to_owned));
        }
        Ok(closed)
    }

    pub(super) fn sum(&self, of: impl Fn(&Info) -> u64) -> u64 {
        self.masters.iter().map(|master| of(&master.info)).fold(0, u64::saturating_add)
    }

    pub(super) fn evicted(&self) -> u64 {
        self.sum(|info| info.number("evicted_keys").unwrap_or(0))
    }

    pub(super) fn is_fenced(&self) -> bool {
        self.masters.first().is_some_and(|it| matches!(it.writing, Writing::Fenced(_)))
    }

    /// The index of the key's master.
    pub(super) fn owner(&self, key: &[u8]) -> usize {
        let slot = self.is_cluster.then(|| self.grouping.slot_of(key));
        slot.and_then(|slot| self.masters.iter().position(|it| it.slots.contains(slot)))
            .unwrap_or(0)
    }

    /// Whether one command may have both keys.
    pub(super) fn are_together(&self, a: &[u8], b: &[u8]) -> bool {
        !self.is_cluster || self.grouping.slot_of(a) == self.grouping.slot_of(b)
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
            Vec::from_iter(keys.iter().map(|key| Request { key, commands: commands(key) }));
        Ok(self.run(&requests, Purpose::Read, false)?.0)
    }

    /// As [`Side::ask`]. There is a window if the side has offsets.
    pub(super) fn ask_in_window(
        &mut self,
        keys: &[&[u8]],
        commands: impl Fn(&[u8]) -> Vec<Command>,
    ) -> Result<(Vec<Vec<Response>>, Option<Window>), String> {
        let requests =
            Vec::from_iter(keys.iter().map(|key| Request { key, commands: commands(key) }));
        self.run(&requests, Purpose::Read, self.has_offsets)
    }

    /// Runs each request as a transaction. Only the errors among the replies are of interest.
    pub(super) fn write(&mut self, requests: &[Request<'_>]) -> Result<Vec<Vec<Response>>, String> {
        Ok(self.run(requests, Purpose::Replace, false)?.0)
    }

    /// Runs commands, each given with its key. Returns a reply for each command.
    /// A redirect stays an error, because following it could change the order of the commands.
    pub(super) fn apply(
        &mut self,
        commands: &[(&[u8], &Command)],
    ) -> Result<Vec<Response>, String> {
        let needs_slots = self.is_cluster && self.is_fenced();
        let mut groups = BTreeMap::<_, Vec<usize>>::new();
        for (at, (key, _)) in commands.iter().enumerate() {
            let slot = needs_slots.then(|| self.grouping.slot_of(key).get());
            groups.entry((self.owner(key), slot)).or_default().push(at);
        }
        let routed = groups.iter().map(|((owner, _), group)| {
            (*owner, commands[group[0]].0, group.iter().map(|at| commands[*at].1).collect())
        });
        let received = self.exchange(&Vec::from_iter(routed), Purpose::Replay, false)?;
        let mut all = vec![Response::Null; commands.len()];
        for (group, mut replies) in groups.values().zip(received) {
            if self.is_fenced() {
                let [Response::Array(of_script)] = &mut replies[..] else { continue };
                replies = std::mem::take(of_script);
            }
            group.iter().zip(replies).for_each(|(at, reply)| all[*at] = reply);
        }
        Ok(all)
    }

    /// The present offset of each master's stream.
    pub(super) fn ends(&mut self) -> Result<Vec<u64>, String> {
        let question = command(&[b"INFO", b"replication"]);
        let replies = self.exchange(&self.to_all(&question), Purpose::Read, false)?;
        self.offsets(&replies)
    }

    fn to_all<'c>(&self, command: &'c Command) -> Vec<Routed<'c>> {
        (0..self.masters.len()).map(|index| (index, &[][..], vec![command])).collect()
    }

    fn offsets(&self, replies: &[Vec<Response>]) -> Result<Vec<u64>, String> {
        let offset = |(master, replies): (&Master, &Vec<Response>)| {
            position_in(&replies[0]).map(|it| it.offset).map_err(at(&master.address))
        };
        self.masters.iter().zip(replies).map(offset).collect()
    }

    /// Returns the replies to each request. An error reply that is not about its key is an error.
    fn run(
        &mut self,
        requests: &[Request<'_>],
        purpose: Purpose,
        has_window: bool,
    ) -> Result<(Vec<Vec<Response>>, Option<Window>), String> {
        let (begun, question) = (Instant::now(), command(&[b"INFO", b"replication"]));
        let edge = if has_window { self.to_all(&question) } else { Vec::new() };
        let routed =
            requests.iter().map(|it| (self.owner(it.key), it.key, it.commands.iter().collect()));
        let routed = Vec::from_iter(edge.iter().cloned().chain(routed).chain(edge.iter().cloned()));
        let mut all = self.exchange(&routed, purpose, false)?;
        let mut end = self.offsets(&all.split_off(edge.len() + requests.len()))?;
        let start = self.offsets(&Vec::from_iter(all.drain(..edge.len())))?;
        let mut is_redirected = false;
        for (request, replies) in routed.into_iter().skip(edge.len()).zip(&mut all) {
            is_redirected |= self.follow_redirects(request, purpose, replies)?;
        }
        if has_window && is_redirected {
            end = self.ends()?;
        }
        self.throttle(begun, all.iter().flatten());
        Ok((all, has_window.then_some(Window { start, end })))
    }

    fn exchange(
        &mut self,
        requests: &[Routed<'_>],
        purpose: Purpose,
        is_asking: bool,
    ) -> Result<Vec<Vec<Response>>, String> {
        let checks_fence = purpose != Purpose::Read && self.is_fenced();
        let expected = Vec::from_iter(requests.iter().map(|(index, key, commands)| {
            (*index, self.masters[*index].queue((key, commands), purpose, is_asking))
        }));
        for master in self.masters.iter_mut().filter(|master| master.has_output()) {
            checks_fence.then(|| master.read_fence()).transpose()?;
            master.send()?;
        }
        let received = expected.iter().map(|(index, it)| self.masters[*index].receive(it));
        let all = received.collect::<Result<_, _>>()?;
        // A user may have lifted the fences of several masters.
        let respected = Vec::from_iter(self.masters.iter_mut().map(Master::respect_lifting));
        respected.into_iter().collect::<Result<(), _>>().map(|()| all)
    }

    /// Returns whether there was a redirect.
    fn follow_redirects(
        &mut self,
        (mut index, key, commands): Routed<'_>,
        purpose: Purpose,
        replies: &mut Vec<Response>,
    ) -> Result<bool, String> {
        for count in 0..REDIRECTS_COUNT_MAX {
            let Some(error) = first_error(replies) else { return Ok(count > 0) };
            let reporter = &self.masters[index].address;
            let failed = || format!("{reporter}: {error:.200}");
            let (is_asking, target) = match error.split(' ').collect::<Vec<_>>()[..] {
                ["ERR" | "WRONGTYPE" | "NOPERM" | "OOM", ..] => return Ok(count > 0),
                // Before Redis 7, the errors in a script have no code.
                ["@user_script:", ..] => return Ok(count > 0),
                [kind @ ("ASK" | "MOVED"), _, target] => (kind == "ASK", target),
                _ => return Err(failed()),
            };
            let (host, port) = target.rsplit_once(':').ok_or_else(failed)?;
            let target = address_seen_from(reporter, host, port);
            index = self.masters.iter().position(|it| it.address == target).ok_or_else(failed)?;
            if !is_asking {
                let slot = self.grouping.slot_of(key);
                self.masters.iter_mut().for_each(|master| master.slots.remove(slot));
                self.masters[index].slots.insert(slot);
            }
            *replies =
                self.exchange(&[(index, key, commands.clone())], purpose, is_asking)?.remove(0);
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

pub(super) fn grouping(info: &Info) -> Option<&str> {
    info.field(Grouping::INFO_FIELD)
}

/// Also looks into the reply of EXEC.
pub(super) fn first_error(replies: &[Response]) -> Option<&str> {
    replies.iter().find_map(|reply| match reply {
        Response::Error(text) => Some(text.as_str()),
        Response::Array(replies) => first_error(replies),
        _ => None,
    })
}

/// Reads the reply of INFO.
pub(super) fn position_in(reply: &Response) -> Result<Position, String> {
    let text = String::from_utf8_lossy(reply.as_bytes().unwrap_or_default());
    Position::end_of(&Info::from(text.into_owned()))
}
