//! With `cross-slot-transactions yes`: replaces MSET, DEL and their like in a transaction by one command for each shard, and
//! combines the replies of those commands again.

use catalog::{CommandSpec, Property};
use wire::resp::reply::{Protocol, ReplyWriter};

use crate::client::transaction::Queued;
use crate::map::Map;
use crate::request::{Command, parse_commands, split_replies};
use crate::split::{self, Next, Raw, SplitCommand};

/// For each command of the client, how its reply is made from a number of replies. `None`: the command stays as it is.
#[derive(Debug)]
pub(crate) struct Expansion(Vec<Option<(SplitCommand, usize)>>);

pub(crate) fn is_expandable(spec: &CommandSpec) -> bool {
    spec.is(Property::KeyByKey)
}

/// A command with the slot of its first key.
pub(crate) fn queued(command: Command, map: &Map) -> Option<Queued> {
    let (spec, args, mut slot) = (command.spec?, command.args(), None);
    let _ = catalog::keys(spec, &args, |at, _| {
        _ = slot.get_or_insert_with(|| map.slot_of(args.key(at)))
    });
    Some(Queued { spec, request: command.bytes, slot })
}

impl Expansion {
    /// Expands the queue in place.
    pub(crate) fn of(queue: &mut Vec<Queued>, map: &Map, protocol: Protocol) -> Expansion {
        let expand = |original: Queued| {
            let command = is_expandable(original.spec)
                .then(|| parse_commands(&original.request).pop())
                .flatten();
            let begun =
                command.and_then(|it| split::begin(original.spec, &it.args(), map, protocol).ok());
            let Some((split, parts)) = begun else { return (vec![original], None) };
            let commands = parts.iter().flat_map(|part| parse_commands(&part.request));
            (commands.filter_map(|it| queued(it, map)).collect(), Some((split, parts.len())))
        };
        let (commands, splits): (Vec<_>, _) = queue.drain(..).map(expand).unzip();
        queue.extend(commands.into_iter().flatten());
        Expansion(splits)
    }

    /// Turns the reply to the expanded EXEC into the reply for the client.
    pub(crate) fn combine(&mut self, reply: Vec<u8>) -> Vec<u8> {
        let mut raw = Raw(&reply);
        if !raw.group().is_ok_and(|count| count >= self.0.len()) {
            return reply;
        }
        let (mut replies, mut out) = (split_replies(raw.0).into_iter(), Vec::new());
        ReplyWriter::new(&mut out, Protocol::Resp2).array(self.0.len());
        for split in &mut self.0 {
            let Some((split, count)) = split else {
                out.extend(replies.next().unwrap_or_default());
                continue;
            };
            match split.next(replies.by_ref().take(*count).map(<[u8]>::to_vec).collect()) {
                Next::Reply(reply) => out.extend(reply),
                Next::Ask(_) => unreachable!("these commands take one round"),
            }
        }
        out
    }
}
