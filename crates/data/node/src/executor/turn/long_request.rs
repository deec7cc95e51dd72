//! Runs a request with a long value so that the store can keep the buffer in which the value has arrived.

use base::buffer::Shared;

use super::Executor;
use crate::basics::stats::Counts;
use crate::execution::batch::{Batch, Next};
use crate::execution::command::table::Resolved;
use crate::execution::execute::After;

impl Executor {
    /// As [`Executor::execute_input`], for an input that is one long request.
    #[cold]
    pub(super) fn execute_long(&mut self, batch: &mut Batch, at: usize, ran: &mut Counts) -> After {
        let input = &mut batch.inputs[at];
        let (token, index) = (input.token, input.requests.start);
        input.bytes.shrink_to_fit();
        let bytes = Shared::new(std::mem::take(&mut input.bytes));
        // The record gets a batch of its own, so that the store of a replica can keep that batch.
        self.hand_over();
        self.keys.store_mut().offer(Some(bytes.clone()));
        let Next { resolved, args, slot, end, later } = batch.request_in(index, &bytes);
        let after = self.context_before(later).perform(token, resolved, &args, slot);
        self.keys.store_mut().offer(None);
        self.hand_over();
        let input = &mut batch.inputs[at];
        if !matches!(after, After::Held | After::HeldForKey) {
            input.consumed = end;
            if let Resolved::Known { spec, .. } = resolved {
                ran.count(spec.class());
            }
        }
        // A held request has stored nothing, so its bytes come back.
        input.bytes = bytes.into_allocation().unwrap_or_default();
        after
    }
}
