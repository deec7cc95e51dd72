//! Wraps the change of one feature in a [`Command`].

use super::{AdministrationChange, Command};
use crate::access::model::AccessChange;
use crate::alarms::model::{AlarmChange, ContactChange, InstanceAlarmChange};
use crate::backups::model::BackupChange;
use crate::instances::model::SpecChange;
use crate::restore::model::{RecoveryChange, ShardChange};
use crate::users::model::PeopleChange;

impl From<InstanceAlarmChange> for Command {
    fn from(change: InstanceAlarmChange) -> Command {
        Command::ChangeInstanceAlarms(change)
    }
}

impl From<BackupChange> for Command {
    fn from(change: BackupChange) -> Command {
        Command::ChangeBackups(change)
    }
}

impl From<SpecChange> for Command {
    fn from(change: SpecChange) -> Command {
        Command::ChangeSpecs(change)
    }
}

impl From<PeopleChange> for Command {
    fn from(change: PeopleChange) -> Command {
        Command::ChangeAdministration(AdministrationChange::People(change))
    }
}

impl From<AlarmChange> for Command {
    fn from(change: AlarmChange) -> Command {
        Command::ChangeAdministration(AdministrationChange::Alarms(change))
    }
}

impl From<AccessChange> for Command {
    fn from(change: AccessChange) -> Command {
        Command::ChangeAdministration(AdministrationChange::Access(change))
    }
}

impl From<ContactChange> for Command {
    fn from(change: ContactChange) -> Command {
        Command::ChangeContacts(change)
    }
}

impl From<RecoveryChange> for Command {
    fn from(change: RecoveryChange) -> Command {
        Command::ChangeRecovery(change)
    }
}

impl From<ShardChange> for Command {
    fn from(change: ShardChange) -> Command {
        Command::ChangeShards(change)
    }
}
