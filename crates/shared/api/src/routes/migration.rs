//! Routes for the migration into an instance.

use super::declaration::{Call, DATA_OPERATOR, DATA_VIEWER, OPERATOR, Rule, get, patch, post};
use crate::{
    ChangeMigration, FinishMigration, JobStatus, MigrationConsequences, MigrationFinished,
    MigrationPlan, MigrationStatus, PersonRole, SetMigrationLogin, StartMigration, SwitchMigration,
    VerifyMigration,
};

/// The hosts connect to the given address, and later send the instance's data there.
pub const START_MIGRATION: Call<StartMigration, MigrationPlan> = post(
    "/v1/instances/{name}/migration",
    Rule::Data(PersonRole::Administrator),
    "Check a source, and begin to copy its keys into a new or an existing instance",
);
pub const MIGRATION: Call<(), MigrationStatus> = get(
    "/v1/instances/{name}/migration",
    DATA_VIEWER,
    "The migration, with the names of failed and skipped keys",
);
pub const CHANGE_MIGRATION: Call<ChangeMigration, ()> = patch(
    "/v1/instances/{name}/migration",
    OPERATOR,
    "Change the throttle, or leave out unknown types",
);
pub const SET_MIGRATION_LOGIN: Call<SetMigrationLogin, ()> = post(
    "/v1/instances/{name}/migration/login",
    Rule::Data(PersonRole::Administrator),
    "Use another user or password for the source",
);
pub const VERIFY_MIGRATION: Call<VerifyMigration, JobStatus> = post(
    "/v1/instances/{name}/migration/verify",
    DATA_OPERATOR,
    "Compare the instance with the source; the operation's result is a `KeyComparison`",
);
pub const MIGRATION_CUTOVER: Call<SwitchMigration, JobStatus> = post(
    "/v1/instances/{name}/migration/cutover",
    DATA_OPERATOR,
    "Move the writes to the instance; the operation's result is a `MigrationSwitched`",
);
pub const CHECK_MIGRATION_CUTOVER: Call<SwitchMigration, MigrationConsequences> = post(
    "/v1/instances/{name}/migration/cutover/check",
    DATA_OPERATOR,
    "What this cutover would stop; changes nothing",
)
.read_only();
pub const CHECK_MIGRATION_FINISH: Call<FinishMigration, MigrationConsequences> = post(
    "/v1/instances/{name}/migration/finish/check",
    OPERATOR,
    "What this end of the migration would stop; changes nothing",
)
.read_only();
pub const MIGRATION_BACK: Call<SwitchMigration, JobStatus> = post(
    "/v1/instances/{name}/migration/back",
    DATA_OPERATOR,
    "Move the writes back to the source; the operation's result is a `MigrationSwitched`",
);
pub const FINISH_MIGRATION: Call<FinishMigration, MigrationFinished> = post(
    "/v1/instances/{name}/migration/finish",
    OPERATOR,
    "End the migration, and with it the rollback",
);
