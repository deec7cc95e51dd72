//! The connection to one master, and the forms in which that master takes commands.

use base::SlotSet;
use catalog::Flag;
use remote::{Connection, Info, fence};
use wire::resp::response::{Response, encode_command};

use super::Command;
use crate::migrate::changes::spec_of;
use crate::migrate::server::at;

/// The deepest reply is that of FUNCTION LIST: libraries, a library, its functions, a function, its flags.
const REPLY_DEPTH_MAX: usize = 5;
/// Runs commands, each given as its number of words and the words. Returns all replies.
const SCRIPT: &[u8] = b"local r,i={},1 while ARGV[i] do local n=i+ARGV[i] \
    r[#r+1]=redis.pcall(unpack(ARGV,i+1,n)) i=n+1 end return r";
/// The `unpack` of Lua 5.1 returns fewer than 8,000 values.
pub(crate) const SCRIPT_WORDS_MAX: usize = 7000;
/// See [`Writing::Marked`].
pub(crate) const MARK: [&[u8]; 2] = [b"ECHO", b""];

#[derive(Clone, Debug)]
pub(super) enum Writing {
    Plain,
    /// A [`MARK`] goes before each write, so that the server's statistics show the writes of other clients.
    Marked,
    /// A fenced server refuses to queue a write, but queues a script. The fence is lifted only inside the transaction.
    Fenced(fence::Setting),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    Read,
    /// The commands run as one transaction.
    Replace,
    /// Each command may fail by itself.
    Replay,
}

/// The replies that a request causes.
#[derive(Debug)]
pub(super) struct Expected {
    /// For each reply, whether the caller wants that reply.
    wanted: Vec<bool>,
    is_fenced: bool,
}

#[derive(Debug)]
pub(crate) struct Master {
    pub(crate) address: String,
    pub(crate) slots: SlotSet,
    pub(crate) connection: Connection,
    /// As of the last [`Side::refresh`].
    pub(crate) info: Info,
    /// In an import, both sides may have the role of a replica.
    pub(crate) may_follow: bool,
    db: u16,
    pub(super) writing: Writing,
    /// A client had lifted the fence to this value, when a write raised the fence again.
    lifted_to: Option<Vec<u8>>,
    output: Vec<u8>,
}

impl Master {
    pub(crate) fn new(address: String, slots: SlotSet, mut connection: Connection) -> Master {
        connection.data_limits.depth_max = REPLY_DEPTH_MAX;
        let (info, lifted_to, output) = Default::default();
        Master {
            address,
            slots,
            connection,
            info,
            may_follow: false,
            db: 0,
            writing: Writing::Plain,
            lifted_to,
            output,
        }
    }

    /// An error reply is an error.
    pub(crate) fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Response, String> {
        match self.connection.call(words) {
            Ok(Response::Error(why)) | Err(why) => Err(at(&self.address)(why)),
            Ok(reply) => Ok(reply),
        }
    }

    /// Fails if the server is not fenced.
    pub(crate) fn read_fence(&mut self) -> Result<fence::Setting, String> {
        let setting =
            fence::Setting::read(&mut self.connection).flatten().map_err(at(&self.address))?;
        Some(setting)
            .filter(fence::Setting::is_fence)
            .ok_or_else(|| format!("{} takes writes again", self.address))
    }

    /// Returns whether the server has the database.
    pub(crate) fn select(&mut self, db: u16) -> Result<bool, String> {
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

    /// Adds a request to the next [`Master::send`]. In a cluster, all commands are for the slot of `key`.
    pub(super) fn queue(
        &mut self,
        (key, commands): (&[u8], &[&Command]),
        purpose: Purpose,
        is_asking: bool,
    ) -> Expected {
        let (out, mut wanted) = (&mut self.output, Vec::with_capacity(commands.len()));
        let mut put = |words: &[&[u8]]| {
            encode_command(out, words);
            wanted.push(words != [b"ASKING"] && words != MARK);
        };
        let writing = if purpose == Purpose::Read { &Writing::Plain } else { &self.writing };
        let is_fenced = matches!(writing, Writing::Fenced(_));
        let is_transaction = is_fenced || purpose == Purpose::Replace && commands.len() > 1;
        if let Writing::Marked = writing {
            let specs = commands.iter().filter_map(|words| spec_of(words));
            specs.filter(|spec| spec.has(Flag::Write)).for_each(|_| put(&MARK));
        }
        if is_transaction {
            is_asking.then(|| put(&[b"ASKING"]));
            put(&[b"MULTI"]);
        }
        if let Writing::Fenced(fence::Setting { name, value, .. }) = writing {
            let counts =
                Vec::from_iter(commands.iter().map(|it| it.len().to_string().into_bytes()));
            let words = counts.iter().zip(commands).flat_map(|(n, it)| [n].into_iter().chain(*it));
            let head = [b"EVAL", SCRIPT, b"1", key];
            put(&[b"CONFIG", b"GET", name.as_bytes()]);
            put(&[b"CONFIG", b"SET", name.as_bytes(), b"0"]);
            put(&Vec::from_iter(head.into_iter().chain(words.map(Vec::as_slice))));
            put(&[b"CONFIG", b"SET", name.as_bytes(), value.as_bytes()]);
        } else {
            let mut words = Vec::new();
            for command in commands {
                (is_asking && !is_transaction).then(|| put(&[b"ASKING"]));
                words.splice(.., command.iter().map(Vec::as_slice));
                put(&words);
            }
        }
        is_transaction.then(|| put(&[b"EXEC"]));
        Expected { wanted, is_fenced }
    }

    pub(super) fn has_output(&self) -> bool {
        !self.output.is_empty()
    }

    pub(super) fn send(&mut self) -> Result<(), String> {
        self.connection.write(&std::mem::take(&mut self.output)).map_err(at(&self.address))
    }

    /// Of a fenced write that has run, returns only the reply of the script.
    pub(super) fn receive(&mut self, expected: &Expected) -> Result<Vec<Response>, String> {
        let replies = self.connection.replies(expected.wanted.len());
        let (mut replies, mut wanted) =
            (replies.map_err(at(&self.address))?, expected.wanted.iter());
        replies.retain(|_| wanted.next() == Some(&true));
        if expected.is_fenced
            && let (Writing::Fenced(fence), [.., Response::Array(each)]) =
                (&self.writing, &mut replies[..])
            && let [before, _, script, _] = &mut each[..]
        {
            let before = before.get(fence.name).and_then(Response::as_bytes);
            if let Some(value) = before.filter(|value| *value != fence.value.as_bytes()) {
                self.lifted_to = Some(value.to_vec());
            }
            return Ok(vec![std::mem::replace(script, Response::Null)]);
        }
        Ok(replies)
    }

    /// Fails if a client had lifted the fence just before a write, and lifts the fence again.
    pub(super) fn respect_lifting(&mut self) -> Result<(), String> {
        let (Some(value), Writing::Fenced(fence)) = (self.lifted_to.take(), &self.writing) else {
            return Ok(());
        };
        self.call(&[b"CONFIG".as_slice(), b"SET", fence.name.as_bytes(), &value])?;
        Err(format!("{} takes writes again", self.address))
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
