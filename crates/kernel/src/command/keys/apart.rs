//! RENAME and COPY from slot to slot, where there are several shards.
//!
//! Each of the two slots may go to another shard, together with what the log says of it. So the log says what becomes of either key by
//! itself, and not that one takes the value of the other.

use store::unfold;
use wire::effect::Effect;
use wire::resp::reply::ErrorReply;

use crate::keyspace::Keyspace;

/// Whether the two keys may part.
pub(super) fn may_part(keys: &Keyspace, from: &[u8], to: &[u8]) -> bool {
    keys.is_global()
        || keys.is_sharded() && keys.grouping().slot_of(from) != keys.grouping().slot_of(to)
}

/// Stores a copy of what `from` holds in the selected database, with its expiry, in place of what is there.
pub(super) fn copy(
    keys: &mut Keyspace,
    from: &[u8],
    to_db: u16,
    to: &[u8],
) -> Result<(), ErrorReply> {
    let db = keys.db();
    let mut effects: Vec<Vec<u8>> = Vec::new();
    let mut total = 0;
    if let Some(entry) = keys.visible(db, from) {
        unfold(to, entry.value(), entry.expiry(), |effect| {
            // Each effect repeats the key, so all effects together can be much larger than the value.
            if keys.admits(&effect) && keys.check_room([total].into_iter()).is_ok() {
                let mut bytes = Vec::new();
                effect.encode(&mut bytes);
                total += bytes.len();
                effects.push(bytes);
            }
        });
    }
    keys.check_room(effects.iter().map(Vec::len))?;
    keys.select(to_db);
    if keys.exists_in(to_db, to) {
        keys.apply(Effect::Delete { key: to });
    }
    for bytes in &effects {
        keys.apply(Effect::decode(bytes).expect("it was encoded here"));
    }
    keys.select(db);
    Ok(())
}
