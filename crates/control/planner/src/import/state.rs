//! Instances that take over the data of a running server.
//!
//! Invariants
//! - An instance has its source from the beginning, so that nothing but the source's data was ever in it: the source's image may
//!   replace all of it.
//! - It takes writes only after an order that ends those of the source, and while nobody has taken that order back; or when the source
//!   does not answer, and a person says that it is lost.

use api::{Ending, EventKind, Source};
use base::UnixMs;

use crate::exclusions::Feature;
use crate::import::model::SourceCopy;
use crate::state::{Command, Rejected, State};

impl State {
    pub(crate) fn change_sources(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::CreateFrom { instance, source } => {
                let Command::CreateInstance { name, .. } = instance.without_zones().0 else {
                    return Err(Rejected::Conflict("only an instance can have a source".into()));
                };
                let new = self.new_instance(instance)?;
                if self.uses(&new, Feature::Feeds) {
                    let why = Feature::Feeds.refusal(Feature::Import).unwrap_or_default();
                    return Err(Rejected::Conflict(format!(
                        "an import excludes a change feed: {why}. Create the feed after the cutover"
                    )));
                }
                if !new.has_disk() {
                    let why = Feature::NoDisk.refusal(Feature::Import).unwrap_or_default();
                    return Err(Rejected::Conflict(format!(
                        "an import needs a disk: {why}. Create {name} with a disk, and run \
                         `pollux instance set {name} --no-disk` after the import"
                    )));
                }
                let event = self.create_instance(at, instance)?;
                self.sources.insert(name.clone(), source.clone());
                Ok(event)
            }
            Command::SetEnding { name, ending } => {
                self.source_mut(name)?.ending = *ending;
                let revision = self.revision + 1;
                self.copies.entry(name.clone()).or_default().ordered = revision;
                Ok(None)
            }
            Command::NoteCopy { name, is_whole, lost_ms, keys } => {
                self.source_mut(name)?;
                let copy = self.copies.entry(name.clone()).or_default();
                let lost_at =
                    lost_ms.map(|ms| copy.lost_at.unwrap_or(UnixMs(at.0.saturating_sub(ms))));
                let keys = lost_at.and(keys.or(copy.keys));
                *copy = SourceCopy { is_whole: *is_whole, lost_at, keys, ..*copy };
                Ok(None)
            }
            Command::LoseSource { name } => self.lose_source(at, name),
            Command::EndSource { name } => {
                let Source { host, port, ending, .. } = self.source_mut(name)?.clone();
                if ending == Ending::No {
                    let text = format!("redis://{host}:{port} takes writes again");
                    return Err(Rejected::Conflict(text));
                }
                let message = format!(
                    "instance {name} has the data of redis://{host}:{port} and takes writes"
                );
                Ok(Some(self.end_source(at, name, message)))
            }
            _ => unreachable!("{command:?} changes no source"),
        }
    }

    fn lose_source(&mut self, at: UnixMs, name: &str) -> Result<Option<u64>, Rejected> {
        let Source { host, port, .. } = self.source_mut(name)?.clone();
        let copy = self.copies.get(name).copied().unwrap_or_default();
        let Some(lost_at) = copy.lost_at.filter(|_| copy.is_whole) else {
            let text = format!(
                "redis://{host}:{port} answers, or instance {name} does not have all of its data"
            );
            return Err(Rejected::Conflict(text));
        };
        let seconds = at.0.saturating_sub(lost_at.0) / 1000;
        let message = format!(
            "redis://{host}:{port} is lost, and was last heard {seconds} s before: instance {name} takes writes with what it has"
        );
        Ok(Some(self.end_source(at, name, message)))
    }

    /// From now on the instance takes writes; the event that says so.
    fn end_source(&mut self, at: UnixMs, name: &str, message: String) -> u64 {
        self.sources.remove(name);
        self.copies.remove(name);
        self.leave_instance_event(at, EventKind::Preferred, name, message)
    }

    fn source_mut(&mut self, name: &str) -> Result<&mut Source, Rejected> {
        let source = self.sources.get_mut(name);
        source.ok_or_else(|| Rejected::NotFound(format!("instance {name} that follows a server")))
    }
}
