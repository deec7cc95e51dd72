//! Routes for backups, restores, deleted instances, and the jobs that work on them.

use super::declaration::Rule::{Anyone, Data};
use super::declaration::{
    ADMINISTRATOR, Call, DATA_OPERATOR, OPERATOR, Retry, Scope, delete, get, patch, post,
};
use super::query;
use crate::{
    Backup, BackupPolicy, ChangeBackupPolicy, DeletedInstance, EraseRequest, ExportBackup,
    FindBackups, InstanceSummary, JobStatus, PersonRole, RestoreFile, RestoreRequest, RestoreShard,
    Undelete,
};

pub const BACKUP_POLICY: Call<(), BackupPolicy> = get(
    "/v1/instances/{name}/backup-policy",
    Anyone,
    "When backups are made, and how long they are kept",
);
pub const CHANGE_BACKUP_POLICY: Call<ChangeBackupPolicy, BackupPolicy> = patch(
    "/v1/instances/{name}/backup-policy",
    OPERATOR,
    "Change when backups are made, and how long they are kept",
);
pub const INSTANCE_BACKUPS: Call<(), Vec<Backup>> =
    get("/v1/instances/{name}/backups", Anyone, "Backups of one instance");
pub const CREATE_BACKUP: Call<(), JobStatus> =
    post("/v1/instances/{name}/backups", OPERATOR, "Make a backup");
pub const BACKUPS: Call<(), Vec<Backup>> =
    get("/v1/backups", Anyone, "All backups").scope(Scope::Lists(&[("", "instance")]));
pub const FIND_BACKUPS: Call<FindBackups, JobStatus> =
    post("/v1/backups/find", OPERATOR, "List the backups in any store")
        .retry(Retry::Always)
        .read_only();
pub const BACKUP: Call<(), Backup> = get("/v1/backups/{id}", Anyone, "One backup");
pub const DELETE_BACKUP: Call<(), JobStatus> =
    delete("/v1/backups/{id}", OPERATOR, "Remove a backup");
pub const VERIFY_BACKUP: Call<(), JobStatus> =
    post("/v1/backups/{id}/verify", OPERATOR, "Test a backup by restoring it");
pub const EXPORT_BACKUP: Call<ExportBackup, JobStatus> =
    post("/v1/backups/{id}/export", DATA_OPERATOR, "Make an RDB file of a backup");
pub const RESTORE: Call<RestoreRequest, JobStatus> =
    post("/v1/instances/{name}/restore", OPERATOR, "Bring data back");
/// The hosts connect to the given address.
pub const RESTORE_FILE: Call<RestoreFile, JobStatus> = post(
    "/v1/instances/{name}/restore-file",
    Data(PersonRole::Administrator),
    "Restore a file in place; the operation's result is a `Restored`",
);
pub const UNDO_RESTORE: Call<(), JobStatus> =
    delete("/v1/instances/{name}/restore", OPERATOR, "Undo the last restore in place")
        .query(&[query::FORCE]);
pub const RESTORE_SHARD: Call<RestoreShard, JobStatus> = post(
    "/v1/instances/{name}/restore-shard",
    OPERATOR,
    "Restore a shard that has lost all of its nodes from its archive",
)
.query(&[query::FORCE]);
pub const DELETED: Call<(), Vec<DeletedInstance>> =
    get("/v1/deleted", Anyone, "Deleted instances that can come back")
        .scope(Scope::Lists(&[("", "name")]));
pub const UNDELETE: Call<Undelete, InstanceSummary> =
    post("/v1/deleted/{name}", OPERATOR, "Bring a deleted instance back");
pub const REMOVE_DELETED: Call<(), ()> = delete(
    "/v1/deleted/{name}",
    ADMINISTRATOR,
    "Remove the data of deleted instances of that name for good; one that runs stays",
);
pub const ERASE: Call<EraseRequest, JobStatus> = post(
    "/v1/deleted/{name}/erase",
    ADMINISTRATOR,
    "Remove deleted instances of that name for good, with their archives and backups",
);
