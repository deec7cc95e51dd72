//! Parameters and users of an instance, and how they came to be what they are.
//!
//! Invariants
//! - `version` grows with each change; a change that was made for another version is refused, so that none is lost.
//! - Neither events nor the history of changes hold a secret.

use std::collections::{BTreeMap, VecDeque};

use api::{EventKind, SettingsChange};
use base::UnixMs;
use serde::{Deserialize, Serialize};

use crate::state::{Command, Rejected, State};

/// Changes that are kept of an instance; older ones are dropped.
pub const CHANGES_COUNT_MAX: usize = 100;

/// What an instance has besides its parameters.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    pub version: u64,
    /// Rules by name, in the form of a `user` line without its first two words; passwords are hashes.
    pub users: BTreeMap<String, String>,
    /// Newest last.
    pub changes: VecDeque<SettingsChange>,
}

impl Settings {
    /// They are others from now on.
    pub(crate) fn note(&mut self, at: UnixMs, what: &str, by: &str) {
        self.version += 1;
        let change = SettingsChange { at_ms: at, what: what.to_owned(), by: by.to_owned() };
        self.changes.push_back(change);
        while self.changes.len() > CHANGES_COUNT_MAX {
            self.changes.pop_front();
        }
    }
}

impl State {
    pub(crate) fn change_settings(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        let Command::ChangeSettings { name, version, params, users, what, by } = command else {
            unreachable!("{command:?} changes no settings")
        };
        let instance = self.instances.get_mut(name).filter(|instance| !instance.deleting);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        let settings = &mut instance.settings;
        if settings.version != *version {
            return Err(Rejected::Conflict(format!("the settings of {name} have just changed")));
        }
        renew(&mut instance.params, params);
        renew(&mut settings.users, users);
        settings.note(at, what, by);
        let message = format!("settings of {name}: {what}; by {by}");
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }
}

/// `None` takes an entry out.
fn renew(entries: &mut BTreeMap<String, String>, changes: &BTreeMap<String, Option<String>>) {
    for (name, value) in changes {
        match value {
            Some(value) => entries.insert(name.clone(), value.clone()),
            None => entries.remove(name),
        };
    }
}
