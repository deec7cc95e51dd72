//! XREAD that waits for what comes behind the end of a stream (`$`). The end is asked for first. So the command itself names an ID,
//! and misses nothing when it has to be asked again: the slot may have moved, or the master changed.
//!
//! ```text
//!   XREAD BLOCK 0 STREAMS a b $ 5-1 --> XREAD COUNT 1 STREAMS a +             7-0 is the last entry
//!                                       XREAD BLOCK 0 STREAMS a b 7-0 5-1     as often as need be
//! ```
//!
//! An entry that comes between the two is read as well: it is newer than the command. `+` means the last entry, and without one the
//! first that comes: then it becomes `0-0`.

use catalog::{Args, CommandSpec, block_at};
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::raw::Raw;
use super::streams::streams_of;
use super::{Next, Part};

/// Behind this ID is every entry.
const BEGINNING: &[u8] = b"0-0";

/// A command for one shard.
#[derive(Debug)]
pub(crate) struct FromEnd {
    shard: usize,
    words: Vec<Vec<u8>>,
    /// Where the words are a stream of which the end is needed, and the symbol in place of its ID.
    streams: Vec<(usize, usize)>,
    protocol: Protocol,
    are_ends_known: bool,
    /// The client waits no more.
    is_over: bool,
}

impl FromEnd {
    /// With what the shard is asked first. `None`: the command does not wait, or names an ID for each stream.
    pub(crate) fn begin(
        spec: &CommandSpec,
        args: &Args<'_>,
        shard: usize,
        protocol: Protocol,
    ) -> Option<(FromEnd, Part)> {
        if spec.name != "xread" || block_at(args).is_none() {
            return None;
        }
        let mut keys = Vec::new();
        catalog::keys(spec, args, |at, _| keys.push(at)).ok()?;
        let count = keys.len();
        if args.len() - keys.first()? != 2 * count {
            // The shard says that it is wrong.
            return None;
        }
        let with_id = keys.into_iter().map(|key| (key, key + count));
        let is_symbol = |(_, id): &(usize, usize)| matches!(args.key(*id), b"$" | b"+");
        let streams: Vec<(usize, usize)> = with_id.filter(is_symbol).collect();
        if streams.is_empty() {
            return None;
        }
        let beginning: [&[u8]; 4] = [b"XREAD", b"COUNT", b"1", b"STREAMS"];
        let mut question = beginning.to_vec();
        question.extend(streams.iter().map(|(key, _)| args.key(*key)));
        question.extend(streams.iter().map(|_| b"+".as_slice()));
        let part = Part::of(shard, &question);
        let words = args.iter_from(0).map(<[u8]>::to_vec).collect();
        let (are_ends_known, is_over) = (false, false);
        Some((FromEnd { shard, words, streams, protocol, are_ends_known, is_over }, part))
    }

    /// The client waits no more.
    pub(crate) fn end(&mut self) {
        self.is_over = true;
    }

    /// The streams with a symbol, each with the ID that has replaced the symbol. Empty until the shard has answered.
    pub(crate) fn ends(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let known = self.streams.iter().filter(|_| self.are_ends_known);
        known.map(|(key, id)| (&*self.words[*key], &*self.words[*id]))
    }

    pub(crate) fn next(&mut self, reply: Vec<u8>) -> Next {
        if self.are_ends_known {
            return Next::Reply(reply);
        }
        if self.is_over {
            let mut nothing = Vec::new();
            ReplyWriter::new(&mut nothing, self.protocol).null_array();
            return Next::Reply(nothing);
        }
        // An error is one of the command, too.
        let Ok(ids) = self.last_ids(&reply) else { return Next::Reply(reply) };
        for ((_, at), id) in self.streams.iter().zip(ids) {
            match id {
                // It is there, so nothing is waited for.
                Some(_) if self.words[*at] == b"+" => {}
                id => self.words[*at] = id.unwrap_or_else(|| BEGINNING.to_vec()),
            }
        }
        self.are_ends_known = true;
        let words: Vec<&[u8]> = self.words.iter().map(Vec::as_slice).collect();
        Next::Ask(vec![Part::of(self.shard, &words)])
    }

    /// The last entry of each stream; `None`: it has none.
    fn last_ids(&self, reply: &[u8]) -> Result<Vec<Option<Vec<u8>>>, ErrorReply> {
        let mut found = streams_of(reply, self.protocol)?;
        let mut ids = Vec::new();
        for (key, _) in &self.streams {
            // Streams without entries are left out.
            let stream = found.pop_front_if(|(name, _)| *name == self.words[*key].as_slice());
            let id = stream.map(|(_, entries)| {
                let mut raw = Raw(entries);
                raw.group()?;
                raw.group()?;
                raw.text()
            });
            ids.push(id.transpose()?.map(<[u8]>::to_vec));
        }
        Ok(ids)
    }
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;

    fn begin(line: &str) -> Option<(FromEnd, String)> {
        let (mut text, mut spans) = (line.as_bytes().to_vec(), Vec::new());
        split_line(&mut text, &mut spans).unwrap();
        let args = Args::new(&text, &spans);
        let spec = catalog::find(args.key(0)).unwrap();
        let (reading, part) = FromEnd::begin(spec, &args, 1, Protocol::Resp2)?;
        Some((reading, words(&part)))
    }

    fn words(part: &Part) -> String {
        let request = String::from_utf8(part.request.clone()).unwrap();
        let words = request.split("\r\n").filter(|line| !line.starts_with(['*', '$']));
        words.collect::<Vec<_>>().join(" ").trim_end().to_owned()
    }

    #[test]
    fn symbols_become_ids() {
        let (mut reading, asked) = begin("XREAD BLOCK 5 STREAMS a b c d + + 5-1 +").unwrap();
        assert_eq!(asked, "XREAD COUNT 1 STREAMS a b d + + +");
        let last = "*1\r\n*2\r\n$1\r\nb\r\n*1\r\n*2\r\n$3\r\n7-0\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n";
        let Next::Ask(parts) = reading.next(last.into()) else { panic!("it is to be asked") };
        assert_eq!(words(&parts[0]), "XREAD BLOCK 5 STREAMS a b c d 0-0 + 5-1 0-0");
        assert_eq!(reading.next(b"*-1\r\n".to_vec()), Next::Reply(b"*-1\r\n".to_vec()));

        let (mut reading, _) = begin("XREAD BLOCK 5 STREAMS a b $ $").unwrap();
        let Next::Ask(parts) = reading.next(last.into()) else { panic!("it is to be asked") };
        assert_eq!(words(&parts[0]), "XREAD BLOCK 5 STREAMS a b 0-0 7-0");
    }

    #[test]
    fn errors_and_ends_are_answers() {
        let line = "XREAD BLOCK 5 STREAMS a $";
        let error = b"-WRONGTYPE a\r\n".to_vec();
        assert_eq!(begin(line).unwrap().0.next(error.clone()), Next::Reply(error));
        let (mut reading, _) = begin(line).unwrap();
        reading.end();
        let last = b"*1\r\n*2\r\n$1\r\na\r\n*1\r\n*2\r\n$3\r\n7-0\r\n*0\r\n".to_vec();
        assert_eq!(reading.next(last), Next::Reply(b"*-1\r\n".to_vec()));
    }

    #[test]
    fn other_commands_are_asked_as_they_are() {
        for line in [
            "XREAD STREAMS a $",
            "XREAD BLOCK 5 STREAMS a 0",
            "XREAD BLOCK 5 STREAMS a b $",
            "XREADGROUP GROUP g c BLOCK 5 STREAMS a >",
            "BLPOP a 0",
        ] {
            assert!(begin(line).is_none(), "{line}");
        }
    }
}
