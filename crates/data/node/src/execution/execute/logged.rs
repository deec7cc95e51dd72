//! Runs the commands that Redis uses only in its AOF and for its replicas.

use catalog::Args;
use net::Token;

use super::{After, ExecutionContext};
use crate::basics::queued::Queued;
use crate::execution::command::table::{self, Resolved};

impl ExecutionContext<'_> {
    /// `None`: the client is neither a master nor a file, or the command has no such form.
    #[cold]
    #[inline(never)]
    pub(super) fn perform_logged(
        &mut self,
        token: Token,
        resolved: &Resolved,
        args: &Args<'_>,
    ) -> Option<After> {
        let is_of_master = self.node.front.clients.get(token)?.is_master;
        (is_of_master && matches!(resolved, Resolved::UnknownCommand)).then_some(())?;
        let words = catalog::replicated::index_change(args)?.words;
        let Some(name) = words.first() else {
            let command = args.key(0).escape_ascii();
            tracing::warn!(%command, "a change of search that Pollux lacks is left out");
            return Some(After::Next);
        };
        let command = Queued::of_words(catalog::find(name)?, &words);
        let (args, resolved) = (command.args(), table::resolve(&command.args()));
        matches!(resolved, Resolved::Known { .. })
            .then(|| self.perform(token, resolved, &args, None))
    }
}
