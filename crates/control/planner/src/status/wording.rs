//! Puts the name of an instance or shard before a message.

use base::ShardId;

/// Names the instance in a warning, for the list of the cluster's warnings.
pub(crate) fn of_instance(name: &str, text: &str) -> String {
    format!("instance {name}: {text}")
}

/// Names the shard in a message, unless the instance has only one.
pub(crate) fn of_shard(shards: usize, id: ShardId, text: &str) -> String {
    match shards {
        1 => text.to_owned(),
        _ => format!("{id}: {text}"),
    }
}
