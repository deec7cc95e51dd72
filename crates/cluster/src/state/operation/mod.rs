//! What people need to operate the cluster: who they are, who is told of alarms, who may connect, and who did what.

mod access;
mod alarms;
mod audit;
mod contacts;
mod people;

use base::UnixMs;
use serde::{Deserialize, Serialize};

use super::{Command, Rejected, State};
use crate::api::AuditEntry;
pub use access::{AccessChange, AccessState, InstanceAccess, ListChange, Networks, RulesChange};
pub(crate) use alarms::shortened;
pub use alarms::{
    Address, AlarmChange, AlarmState, Mail, MailSecurity, NewAlarm, OVER_COUNT_MAX,
    RAISED_COUNT_MAX, RECIPIENTS_COUNT_MAX, RaisedAlarm, Recipient, RuleChange, SILENCES_COUNT_MAX,
};
pub use audit::{AUDIT_COUNT_MAX, AuditState};
pub use contacts::{ContactChange, WebhookOptions};
pub use people::{
    Hidden, PeopleChange, PeopleState, PersonChange, PersonState, Proof, Provider, Session,
    SignInLink, TokenState,
};

/// Raft names these by their number: new ones come last.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OperationChange {
    People(PeopleChange),
    Alarms(AlarmChange),
    Access(AccessChange),
    /// Its number and time are those of this command.
    Audit(Box<AuditEntry>),
}

impl From<PeopleChange> for Command {
    fn from(change: PeopleChange) -> Command {
        Command::ChangeOperation(OperationChange::People(change))
    }
}

impl From<AlarmChange> for Command {
    fn from(change: AlarmChange) -> Command {
        Command::ChangeOperation(OperationChange::Alarms(change))
    }
}

impl From<AccessChange> for Command {
    fn from(change: AccessChange) -> Command {
        Command::ChangeOperation(OperationChange::Access(change))
    }
}

impl State {
    pub(super) fn change_operation(
        &mut self,
        at: UnixMs,
        change: &OperationChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            OperationChange::People(change) => self.change_people(at, change),
            OperationChange::Alarms(change) => self.change_alarms(at, change),
            OperationChange::Access(change) => self.change_access(at, change),
            OperationChange::Audit(entry) => {
                self.audit.note(at, entry);
                Ok(None)
            }
        }
    }
}
