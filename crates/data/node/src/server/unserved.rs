//! The reply to a blocking command whose wait ends without a key: after a timeout, or when enough replicas have a write.

use wire::resp::reply::{ErrorReply, ReplyWriter};

use crate::basics::outcome::{BlockOn, Quorum, Reached, TimeoutReply};
use crate::data::keyspace::Keyspace;
use crate::server::node::Node;

const UNSETTLED: ErrorReply = ErrorReply::new(
    "ERR the config servers have not confirmed the change in time; it may still be made: see `pollux instance show`",
);

const FEED_TIMEOUT: ErrorReply = ErrorReply::new(
    "TRYAGAIN the feed has not heard from all shards yet. Repeat the command, outside of MULTI and scripts",
);

impl Quorum {
    pub(crate) fn reached(&self, node: &Node, keys: &Keyspace) -> Reached {
        let replication = node.replication.as_deref();
        Reached {
            local: keys.log().is_some_and(|log| log.durable() >= self.op),
            replicas: replication.map_or(0, |r| r.acknowledged(self.op, self.is_durable))
                + if self.is_durable { 0 } else { node.front.interop_acknowledged(keys, self.op) },
        }
    }

    pub(crate) fn is_met(&self, reached: Reached) -> bool {
        reached.replicas >= self.replicas && (reached.local || !self.local)
    }

    pub(crate) fn reply(&self, reply: &mut ReplyWriter<'_>, reached: Reached) {
        let replicas = i64::try_from(reached.replicas).unwrap_or(i64::MAX);
        if self.is_durable {
            reply.array(2);
            reply.integer(i64::from(reached.local));
        }
        reply.integer(replicas);
    }
}

/// The reply of a blocking command whose wait ends without a key.
#[derive(Clone, Debug)]
pub(crate) enum Unserved {
    Error(ErrorReply),
    Ok,
    NullArray,
    Count(usize),
    Reached(Quorum, Reached),
    /// The reply of a transaction.
    Encoded(Vec<u8>),
}

impl Unserved {
    /// The reply when the wait `on` times out.
    pub(crate) fn timeout(on: &BlockOn, node: &Node, keys: &Keyspace) -> Unserved {
        match on.on_timeout {
            TimeoutReply::Ok => Unserved::Ok,
            TimeoutReply::Busy => {
                Unserved::Error(ErrorReply::new("ERR a snapshot is being written, try again later"))
            }
            TimeoutReply::Search => Unserved::Error(search::TIMEOUT),
            TimeoutReply::Feed => Unserved::Error(FEED_TIMEOUT),
            TimeoutReply::Count(count) => Unserved::Count(count),
            TimeoutReply::Unsettled { number } => node
                .held_reply(number, UNSETTLED)
                .map_or(Unserved::Error(UNSETTLED), Unserved::Encoded),
            TimeoutReply::NullArray | TimeoutReply::NullArrayAfterWait => Unserved::NullArray,
            TimeoutReply::Reached(quorum) => Unserved::Reached(quorum, quorum.reached(node, keys)),
        }
    }

    pub(crate) fn write(&self, reply: &mut ReplyWriter<'_>) {
        match self {
            Unserved::Error(error) => reply.error(error),
            Unserved::Ok => reply.ok(),
            Unserved::Encoded(bytes) => reply.buffer().extend_from_slice(bytes),
            Unserved::NullArray => reply.null_array(),
            Unserved::Count(count) => reply.count(*count),
            Unserved::Reached(quorum, reached) => quorum.reply(reply, *reached),
        }
    }
}
