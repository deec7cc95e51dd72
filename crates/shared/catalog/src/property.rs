//! Properties of commands that nodes and proxies act on, and that COMMAND does not show.
//!
//! A rule for a class of commands asks for a property. A new command then needs only its row.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Property {
    /// EXEC, which stands for the queued commands.
    Exec,
    /// Runs at once, also between MULTI and EXEC.
    NeverQueued,
    /// Frees the queue of a transaction.
    EndsQueue,
    /// A subscriber may call the command in RESP2.
    ForSubscribers,
    /// A replica of Redis may send the command on its link.
    ForReplicas,
    /// Lacks the flag `write`, but may cause something that replicas must see.
    MayReplicate,
    /// Sends a message to the channel in the first argument.
    Publishes,
    /// Reads further keys, whose names come from the patterns after BY and GET.
    KeyPatterns,
    /// Reads the streams after STREAMS, and waits only with BLOCK.
    ReadsStreams,
    /// Changes every key of a database, and names no key.
    ChangesAllKeys,
    /// May write to another database than the selected database.
    SpansDatabases,
    /// Treats each of its keys separately.
    KeyByKey,
    /// The reply has no defined order. Redis 4.0 and older sort that reply for scripts.
    Unordered,
    /// Reads the contents of a search index, and may wait for that index. A proxy asks for [parts](crate::routing::SearchRound).
    Searches,
    /// Loads or unloads a module.
    ChangesModules,
}

impl Property {
    #[inline]
    pub(crate) const fn bit(self) -> u32 {
        1 << self as u32
    }
}
