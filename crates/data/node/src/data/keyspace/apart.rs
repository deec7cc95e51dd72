//! RENAME, COPY and MOVE between two slots of a shard among several, and in a global instance.
//!
//! Each of the two slots may go to another shard, together with what the log says of it. So the log says what becomes of either key by
//! itself, and not that one takes the value of the other. Regions, too, merge each key by itself,
//! and the readers of a feed do not know a key from outside of that feed.

use store::unfold;
use wire::effect::{Effect, Scope};

use super::Keyspace;
use crate::basics::outcome::CmdResult;

impl Keyspace {
    /// Applies an effect with [`Scope::Transfer`].
    pub(crate) fn transfer(&mut self, effect: Effect<'_>) -> CmdResult {
        match effect.scope() {
            Scope::Transfer { from, to, to_db, keeps_source } if self.may_part(from, to) => {
                let to_db = to_db.unwrap_or(self.db);
                copy(self, from, to_db, to)?;
                if !keeps_source {
                    self.apply(Effect::Delete { key: from })?;
                }
            }
            _ => _ = self.apply(effect)?,
        }
        Ok(())
    }

    fn may_part(&self, from: &[u8], to: &[u8]) -> bool {
        self.is_global()
            || self.enters_feed(from, to)
            || self.is_sharded() && self.grouping().slot_of(from) != self.grouping().slot_of(to)
    }
}

/// Stores a copy of what `from` holds in the selected database, with its expiry, in place of what is there.
fn copy(keys: &mut Keyspace, from: &[u8], to_db: u16, to: &[u8]) -> CmdResult {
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
    let removal = keys.peek_entry_in(to_db, to).map(|_| Effect::Delete { key: to });
    let parts = effects.iter().map(|bytes| Effect::decode(bytes).expect("it was encoded here"));
    let applied =
        removal.into_iter().chain(parts).try_for_each(|it| keys.apply_part(&it).map(drop));
    keys.select(db);
    Ok(applied?)
}
