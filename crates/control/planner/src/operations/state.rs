//! Applies a change of an operation to the state.

use base::{ShardId, UnixMs};

use super::model::{Operation, OperationCommand};
use crate::state::{Rejected, State};

impl State {
    /// `event`: the last event that the commands of this step have recorded.
    pub(crate) fn operate(
        &mut self,
        at: UnixMs,
        change: &OperationCommand,
        event: Option<u64>,
    ) -> Result<(), Rejected> {
        let shard = self.shard_of_event(event);
        let changed = match change {
            OperationCommand::Begin(operation) => {
                let operation = self.begun(operation, self.revision + 1, at);
                self.operations.begin(operation)
            }
            OperationCommand::Advance { id, version, phase } => {
                self.operations.advance((*id, *version), (**phase).clone(), shard)
            }
            OperationCommand::Cancel { id, by } => self.operations.cancel(*id, by),
        };
        changed.map_err(Rejected::Conflict)
    }

    /// A new operation with its ID, its time and the ID of its instance.
    pub fn begun(&self, operation: &Operation, id: u64, begun: UnixMs) -> Operation {
        let instance = operation.instance.as_ref().and_then(|name| self.instances.get(name));
        let instance_id = instance.and_then(|instance| self.id_of(instance));
        Operation { id, begun, instance_id, ..operation.clone() }
    }

    /// The shard that an event names, or the first shard of the instance that it names.
    pub fn shard_of_event(&self, event: Option<u64>) -> Option<ShardId> {
        let event = self.event(event?)?;
        event
            .shard
            .or_else(|| self.instances.get(event.instance.as_ref()?)?.shards.first().copied())
    }
}
