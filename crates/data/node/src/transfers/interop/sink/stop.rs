//! A follower that stops: what was not applied is never confirmed.
//!
//! Invariant: a node that has stopped has no link, acknowledges nothing, and keeps its data. It follows again only by a new order, and
//! then begins with an image. It does not ask for one by itself: the next write of that kind would make the master write another.

use catalog::Args;
use catalog::replicated::index_change;
use wire::resp::reply::ErrorReply;

use super::{Phase, Sink};
use crate::basics::clock::monotonic_clock;
use crate::data::keyspace::parts::TOO_LARGE;
use crate::persistence::parts::Surroundings;
use crate::transfers::interop::follower::Follower;

/// Errors of commands in a file that the log tells one by one.
const FILE_ERRORS_TOLD: u64 = 100;
/// What a master sends that changes no data.
const WITHOUT_DATA: [&str; 4] = ["ping", "publish", "replconf", "spublish"];

impl Sink {
    fn stop(&mut self, why: String) {
        let now = monotonic_clock();
        if self.is_up() {
            self.down_since = now;
        }
        self.pending.clear();
        self.phase = Phase::Idle { until: now };
        self.failure.get_or_insert(why);
    }
}

impl Follower {
    /// A command of the master, or of a file of Redis, has failed here, be it in a transaction.
    #[cold]
    pub(crate) fn note_master_error(
        &mut self,
        around: &mut Surroundings<'_>,
        is_of_file: bool,
        name: &str,
        args: &Args<'_>,
        error: &ErrorReply,
    ) {
        // Indexes are derived from the keys, so the keys stay right without an index.
        if index_change(args).is_some_and(|change| !change.deletes_documents) {
            // Redis logs these commands so that they may be repeated.
            if !error.text().contains("already exists") {
                let index = args.get(1).filter(|_| !around.env.config.settings().hides_user_data);
                let (index, why) =
                    (index.unwrap_or_default().escape_ascii(), loggable(around, error));
                tracing::warn!(command = name, %index, why, "a change of a search index is left out");
            }
            return;
        }
        let is_known = catalog::find_full(name.as_bytes()).is_some();
        let count = &mut around.env.counters.unexpected_error_replies;
        *count += u64::from(is_known);
        // A file may hold as many as it likes; how many there were is said at its end.
        if is_of_file && *count > FILE_ERRORS_TOLD {
            return;
        }
        let (from, to) =
            if is_of_file { ("server", "AOF-loading-client") } else { ("replica", "master") };
        tracing::warn!(
            "== CRITICAL == This {from} is sending an error to its {to}: '{}' after processing the command '{name}'",
            loggable(around, error)
        );
        if !is_of_file && !WITHOUT_DATA.contains(&name) {
            let word = |at| args.get(at).map(|word| word.escape_ascii().to_string());
            let [command, key] = [0, 1].map(|at| word(at).unwrap_or_default());
            let key =
                if around.env.config.settings().hides_user_data { "(key hidden)" } else { &key };
            self.miss_write(around, &format!("{:.40} {key:.100}", command.to_uppercase()), error);
        }
    }

    /// A command in a script of the master has failed. The script may expect that, unless the master would not have had this error.
    pub(crate) fn note_script_error(&mut self, around: &mut Surroundings<'_>, error: &ErrorReply) {
        if *error == TOO_LARGE || error.text().contains("Unknown Redis command") {
            self.miss_write(around, "of a script", error);
        }
    }

    fn miss_write(&mut self, around: &mut Surroundings<'_>, write: &str, error: &ErrorReply) {
        let is_in_snapshot = self.intake().is_some_and(|intake| intake.is_partial());
        let failure = if *error == TOO_LARGE && !is_in_snapshot {
            // The write does not fit into one group of the log. An image has its data in parts.
            None
        } else if is_in_snapshot || !around.env.config.settings().ignores_master_errors {
            // The rest of the text repeats the arguments, which may be secret.
            let text = loggable(around, error);
            let text = text.split(", with args").next().unwrap_or_default();
            let hint =
                if write.starts_with("SELECT") { "; see the setting `databases`" } else { "" };
            let why = format!("its write {write} cannot be carried out here: {text:.200}{hint}");
            tracing::error!("stopped following the master: {why}");
            Some(why)
        } else {
            return;
        };
        if let Some(intake) = self.intake() {
            return intake.interrupt(around, failure);
        }
        self.ask_for_image(around);
        if let Some((sink, why)) = self.sink.as_mut().zip(failure) {
            sink.stop(why);
        }
    }
}

/// The text of an error, or only its code with `hide-user-data-from-log`.
fn loggable(around: &Surroundings<'_>, error: &ErrorReply) -> String {
    match around.env.config.settings().hides_user_data {
        true => error.text().split(' ').next().unwrap_or_default().to_owned(),
        false => error.to_string(),
    }
}
