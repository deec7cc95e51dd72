//! The capabilities that a config server needs to read each Raft command.
//!
//! No match here has a wildcard, so a new command does not compile until it names its capability.

use api::{Capabilities, Capability, ROUTED};

use crate::access::model::AccessChange;
use crate::alarms::model::{AlarmChange, ContactChange, InstanceAlarmChange};
use crate::backups::model::BackupChange;
use crate::drills::model::NetworkDrillChange;
use crate::instances::model::SpecChange;
use crate::migration::model::MigrationChange;
use crate::operations::model::{OperationCommand, Phase};
use crate::placement::model::PlacementChange;
use crate::resharding::model::SlotChange;
use crate::restore::model::{RecoveryChange, ShardChange};
use crate::state::{AdministrationChange, Command};
use crate::upgrades::model::{Step, UpgradeChange};
use crate::users::model::{PeopleChange, Proof};
use crate::zones::model::ZoneChange;

impl Command {
    /// The capabilities that a config server needs to read this command and the commands inside it.
    #[expect(clippy::too_many_lines, reason = "a table of all commands")]
    pub fn capabilities(&self) -> Capabilities {
        let release_0_2 = Capabilities::from(Capability::Release02);
        match self {
            // An older config server would read these, and give nodes an endpoint that they refuse.
            Command::CreateInstance { endpoint, .. } | Command::SetEndpoint { endpoint, .. }
                if endpoint.starts_with(ROUTED) =>
            {
                Capability::RoutedAddress.into()
            }
            Command::CreateInstance { endpoint, edition: api::Edition::Cluster, .. }
                if endpoint.starts_with(base::endpoint::VIP) =>
            {
                Capability::ProxyAddress.into()
            }
            Command::JoinHost { .. }
            | Command::AdmitHost { .. }
            | Command::PlaceHost { .. }
            | Command::DrainHost { .. }
            | Command::RemoveHost { .. }
            | Command::SetReplaceAfter { .. }
            | Command::AddNode { .. }
            | Command::RetireNode { .. }
            | Command::ForgetNode { .. }
            | Command::SetPriority { .. }
            | Command::PreferZone { .. }
            | Command::NumberServer { .. }
            | Command::ForgetServer { .. }
            | Command::NoteSentinels { .. }
            | Command::Invite { .. }
            | Command::CreateInstance { .. }
            | Command::DeleteInstance { .. }
            | Command::SetDurability { .. }
            | Command::SetEndpoint { .. }
            | Command::PurgeInstance { .. }
            | Command::SetAddress { .. }
            | Command::NoteData { .. }
            | Command::NoteDataLost { .. }
            | Command::Promote { .. }
            | Command::Suspect { .. }
            | Command::Vacate { .. }
            | Command::JoinInSync { .. }
            | Command::AddInSync { .. }
            | Command::RemoveInSync { .. }
            | Command::StartSwitchover { .. }
            | Command::FenceSwitchover { .. }
            | Command::AbortSwitchover { .. }
            | Command::NoteDiscarded { .. }
            | Command::NoteFullSync { .. }
            | Command::Verify { .. }
            | Command::NoteVerified { .. }
            | Command::NoteMismatch { .. }
            | Command::CompleteMove { .. }
            | Command::FoundTrust { .. }
            | Command::RotateTrust { .. }
            | Command::AdvanceTrust { .. }
            | Command::SetReadable { .. }
            | Command::Restore { .. }
            | Command::AdoptNode { .. }
            | Command::Settle { .. }
            | Command::StartDrill { .. }
            | Command::EndDrill { .. } => Capabilities::NONE,
            Command::AdmitMachine { .. }
            | Command::NoteMachine { .. }
            | Command::InviteHosts { .. }
            | Command::UseInvite { .. }
            | Command::WithdrawInvite { .. }
            | Command::ResumeOlder { .. }
            | Command::SetEnding { .. }
            | Command::EndSource { .. }
            | Command::ChangeSettings { .. }
            | Command::NoteCopy { .. }
            | Command::LoseSource { .. }
            | Command::GiveUpNodes { .. }
            | Command::PlaceNode { .. }
            | Command::SetReplicas { .. }
            | Command::SetProxies { .. }
            | Command::AddProxy { .. }
            | Command::RemoveProxy { .. }
            | Command::NoteProxy { .. }
            | Command::StartConversion { .. }
            | Command::EndConversion { .. }
            | Command::RecallSlots { .. }
            | Command::RecallOwner { .. }
            | Command::ChangeSlots(
                SlotChange::SetShards { .. }
                | SlotChange::BeginMove { .. }
                | SlotChange::FenceMove { .. }
                | SlotChange::CommitMove { .. }
                | SlotChange::GiveUpMove { .. }
                | SlotChange::EndLeftover { .. }
                | SlotChange::ForgetShard { .. }
                | SlotChange::EndScaling { .. },
            )
            | Command::ChangeSpecs(
                SpecChange::Set { .. } | SpecChange::Remove { .. } | SpecChange::Limit { .. },
            )
            | Command::ChangeBackups(
                BackupChange::SetPolicy { .. }
                | BackupChange::Order { .. }
                | BackupChange::Retry { .. }
                | BackupChange::End { .. }
                | BackupChange::NoteLate { .. }
                | BackupChange::NoteRemovals { .. }
                | BackupChange::Exchange { .. }
                | BackupChange::Discard { .. }
                | BackupChange::Undelete(_)
                | BackupChange::Purge { .. }
                | BackupChange::DropCopy { .. },
            ) => release_0_2,
            Command::CreateFrom { instance: inner, .. }
            | Command::CreateCluster { instance: inner, .. }
            | Command::ChangeSpecs(SpecChange::Create { instance: inner, .. })
            | Command::KeepApart { command: inner } => inner.capabilities() | release_0_2,
            Command::ChangeBackups(BackupChange::Restore(restoration)) => {
                restoration.instance.capabilities() | release_0_2
            }
            Command::ChangeAdministration(change) => of_administration(change).into(),
            Command::ChangeRecovery(RecoveryChange::Restore { restoration, .. }) => {
                restoration.instance.capabilities() | Capability::ExactRestore
            }
            Command::ChangeRecovery(
                RecoveryChange::NoteKeys { .. } | RecoveryChange::NoteRemovals { .. },
            ) => Capability::ExactRestore.into(),
            Command::ChangeContacts(
                ContactChange::AddWebhook { .. } | ContactChange::SetMail { .. },
            ) => Capability::ContactOptions.into(),
            Command::ChangeNetworkDrill(
                NetworkDrillChange::Start { .. } | NetworkDrillChange::End { .. },
            ) => Capability::NetworkDrill.into(),
            Command::ChangeShards(
                ShardChange::Replace(_)
                | ShardChange::ForceScaling { .. }
                | ShardChange::GiveUpScaling { .. },
            ) => Capability::ShardRepair.into(),
            // This operation begins without a command that names the capability.
            Command::Operate { change: OperationCommand::Begin(operation), with }
                if with.is_empty() && matches!(operation.phase, Phase::CheckFile(_)) =>
            {
                Capabilities::from(Capability::Operations) | Capability::Migrations
            }
            Command::Operate { change: OperationCommand::Begin(operation), .. }
                if matches!(operation.phase, Phase::Rebalance(_)) =>
            {
                Capabilities::from(Capability::Operations) | Capability::Placement
            }
            Command::Operate {
                change:
                    OperationCommand::Begin(_)
                    | OperationCommand::Advance { .. }
                    | OperationCommand::Cancel { .. },
                with,
            } => with.iter().fold(Capabilities::from(Capability::Operations), |all, inner| {
                all | inner.capabilities()
            }),
            Command::ChangeInstanceAlarms(
                InstanceAlarmChange::SetRule { .. } | InstanceAlarmChange::AddContact { .. },
            ) => Capability::InstanceAlarms.into(),
            Command::ChangeMigration { change: MigrationChange::Login(_), .. } => {
                Capability::MigrationLogin.into()
            }
            Command::ChangeMigration { .. } => Capability::Migrations.into(),
            Command::MoveServer { .. } | Command::ClaimHost { .. } => {
                Capability::MovingHosts.into()
            }
            Command::ChangePlacement(PlacementChange::Seat { command, .. }) => {
                command.capabilities() | Capability::Placement
            }
            Command::ChangePlacement(
                PlacementChange::Move { .. }
                | PlacementChange::CancelMoves
                | PlacementChange::EndRefill,
            ) => Capability::Placement.into(),
            Command::SetAutoscaling { .. } | Command::NoteAutoscaling { .. } => {
                Capability::Autoscaling.into()
            }
            Command::ChangeGlobal(change) => {
                let order = change.new.as_ref().and_then(|global| global.order.as_ref());
                match order.is_some_and(|order| order.sends_patches) {
                    true => Capabilities::from(Capability::Regions) | Capability::Patches,
                    false => Capability::Regions.into(),
                }
            }
            Command::AddClientAuthority { .. } | Command::DropClientAuthority => {
                Capability::InstanceCertificates.into()
            }
            Command::NoteLogEnd { .. } => Capability::Feeds.into(),
            Command::SetLabels { .. } => Capability::Labels.into(),
            Command::NoteGlobalRemovals { .. } => Capability::GlobalUndo.into(),
            Command::NoteTimedRemovals { .. } => Capability::RemovalTime.into(),
            Command::ForgetLostHost { .. } => Capability::HostTakeover.into(),
            Command::BeginParallelMove { .. } => Capability::ParallelMoves.into(),
            Command::LeaveTimeline { .. } => Capability::NewerArchive.into(),
            Command::ChangeUpgrade(change)
                if matches!(**change, UpgradeChange::Take(Step::ReplaceProxy { .. })) =>
            {
                Capabilities::from(Capability::Upgrades) | Capability::ProxyHandover
            }
            Command::ChangeUpgrade(change)
                if matches!(**change, UpgradeChange::Take(Step::Wave(_))) =>
            {
                Capabilities::from(Capability::Upgrades)
                    | Capability::ProxyHandover
                    | Capability::UpgradeWaves
            }
            Command::ChangeUpgrade(_) => Capability::Upgrades.into(),
            Command::PromoteOnNewTimeline { .. } => Capability::ForcedTimeline.into(),
            Command::SetCapabilities { .. } => Capability::CommonSet.into(),
            Command::ChangeZones(ZoneChange::Create { instance, .. }) => {
                instance.capabilities() | Capability::Zones
            }
            Command::ChangeZones(ZoneChange::Set { .. } | ZoneChange::Fail { .. }) => {
                Capability::Zones.into()
            }
        }
    }
}

fn of_administration(change: &AdministrationChange) -> Capability {
    match change {
        AdministrationChange::People(PeopleChange::SignIn { proof: Proof::Session(_), .. }) => {
            Capability::ApprovedSignIn
        }
        AdministrationChange::People(
            PeopleChange::Set { .. }
            | PeopleChange::Remove { .. }
            | PeopleChange::SignIn { .. }
            | PeopleChange::UseSession { .. }
            | PeopleChange::EndSession { .. }
            | PeopleChange::AddLink { .. }
            | PeopleChange::AddToken { .. }
            | PeopleChange::RemoveToken { .. }
            | PeopleChange::SetProvider { .. }
            | PeopleChange::OpenReading { .. },
        )
        | AdministrationChange::Alarms(
            AlarmChange::SetRule { .. }
            | AlarmChange::AddRecipient { .. }
            | AlarmChange::RemoveRecipient { .. }
            | AlarmChange::SetMail { .. }
            | AlarmChange::Silence { .. }
            | AlarmChange::Unsilence { .. }
            | AlarmChange::Note { .. }
            | AlarmChange::Tell { .. }
            | AlarmChange::NoteTrouble { .. }
            | AlarmChange::AddNamed { .. },
        )
        | AdministrationChange::Access(
            AccessChange::Instance { .. }
            | AccessChange::Group { .. }
            | AccessChange::RemoveGroup { .. },
        )
        | AdministrationChange::Audit(_) => Capability::Release02,
    }
}
