//! An EXEC with commands that touch no keys, and that no single shard can run. These commands run *beside* the transaction:
//!
//! ```text
//!   WAIT, WAITAOF --> the transaction --> CLIENT ..., SLOWLOG ... --> one array, in the order of the queue
//!                           `--> null or an error: the reply to EXEC
//! ```
//!
//! As at one server, WAIT does not block here, and counts the replicas that have the writes before MULTI.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use wire::resp::reply::{Protocol, ReplyWriter};
use wire::resp::response::encode_command;

use super::transaction::{Queued, Transaction};
use crate::request::{parse_commands, split_replies};
use crate::split::{Raw, is_nothing};

#[derive(Debug)]
pub(crate) enum Item {
    /// A command with its position in the queue.
    Beside(usize, Queued),
    Transaction(Box<Transaction>),
}

#[derive(Debug, Default)]
pub(crate) struct Sequence {
    items: VecDeque<Item>,
    /// The number of the running request, and its position in the queue. The transaction has no position.
    running: Option<(u64, Option<usize>)>,
    replies: BTreeMap<usize, Vec<u8>>,
    transaction_reply: Vec<u8>,
}

impl Sequence {
    pub(crate) fn new(mut transaction: Box<Transaction>) -> Sequence {
        let (mut items, mut later) = (VecDeque::new(), Vec::new());
        let beside = mem::take(&mut transaction.beside);
        for (at, queued) in mem::take(&mut transaction.queue).into_iter().enumerate() {
            match queued.spec.name {
                _ if !beside.contains(&at) => transaction.queue.push(queued),
                "wait" | "waitaof" => items.push_back(Item::Beside(at, without_wait(&queued))),
                _ => later.push(Item::Beside(at, queued)),
            }
        }
        items.push_back(Item::Transaction(transaction));
        items.extend(later);
        Sequence { items, ..Sequence::default() }
    }

    /// The next item, which the caller begins as request `number`.
    pub(crate) fn next(&mut self, number: u64) -> Option<Item> {
        let item = self.items.pop_front().filter(|_| !self.has_failed())?;
        self.running = Some((number, if let Item::Beside(at, _) = item { Some(at) } else { None }));
        Some(item)
    }

    /// The transaction, unless the transaction has begun.
    pub(crate) fn waiting_transaction(&self) -> Option<&Transaction> {
        self.items.iter().find_map(|item| match item {
            Item::Transaction(transaction) => Some(&**transaction),
            Item::Beside(..) => None,
        })
    }

    #[cold]
    pub(crate) fn take_reply(&mut self, number: u64, reply: &[u8]) {
        match self.running.take_if(|(running, _)| *running == number) {
            Some((_, Some(at))) => drop(self.replies.insert(at, reply.to_vec())),
            Some((_, None)) => self.transaction_reply = reply.to_vec(),
            None => {}
        }
    }

    fn has_failed(&self) -> bool {
        self.transaction_reply.starts_with(b"-") || is_nothing(&self.transaction_reply)
    }

    /// The reply to EXEC.
    pub(crate) fn finish(self) -> Vec<u8> {
        let (mut raw, mut text) = (Raw(&self.transaction_reply), Vec::new());
        if self.has_failed() || raw.group().is_err() {
            return self.transaction_reply;
        }
        let mut inner = split_replies(raw.0).into_iter();
        let count = inner.len() + self.replies.len();
        ReplyWriter::new(&mut text, Protocol::Resp2).array(count);
        for at in 0..count {
            text.extend(
                self.replies
                    .get(&at)
                    .map(Vec::as_slice)
                    .or_else(|| inner.next())
                    .unwrap_or_default(),
            );
        }
        text
    }
}

/// Asks for no replica and no disk, so that the shards reply at once. Invalid arguments stay, and give their error.
fn without_wait(queued: &Queued) -> Queued {
    let command = parse_commands(&queued.request).swap_remove(0);
    let (args, mut request) = (command.args(), Vec::new());
    let word =
        |at| if args.int(at).is_ok_and(|number| number > 0) { &b"0"[..] } else { args.key(at) };
    encode_command(&mut request, &Vec::from_iter((0..args.len()).map(word)));
    Queued { request, ..*queued }
}
