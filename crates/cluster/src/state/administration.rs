//! What people need to operate the cluster: who they are, who is told of alarms, who may connect, and who did what.

use api::AuditEntry;
use base::UnixMs;
use serde::{Deserialize, Serialize};

pub use crate::access::state::{
    AccessChange, AccessState, InstanceAccess, ListChange, Networks, RulesChange,
};
pub use crate::alarms::contacts::{ContactChange, WebhookOptions};
pub(crate) use crate::alarms::state::shortened;
pub use crate::alarms::state::{
    Address, AlarmChange, AlarmState, Mail, MailSecurity, NewAlarm, OVER_COUNT_MAX,
    RAISED_COUNT_MAX, RECIPIENTS_COUNT_MAX, RaisedAlarm, Recipient, RuleChange, SILENCES_COUNT_MAX,
};
use crate::state::{Command, Rejected, State};
pub use crate::users::audit::{AUDIT_COUNT_MAX, AuditState};
pub use crate::users::state::{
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
    pub(crate) fn change_operation(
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
