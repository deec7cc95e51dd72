//! Requests about backups, recovery and deleted instances. What takes a while answers with the job that does it.

use std::time::Duration;

use reqwest::Method;

use super::{CHANGE, Client, ClientError, Manner, ONCE, PLAIN, instance, plain};
use crate::{
    Backup, BackupPolicy, ChangeBackupPolicy, DeletedInstance, ExportBackup, FindBackups,
    InstanceSummary, JobStatus, RestoreRequest, TransferReport, Undelete,
};

/// A change that waits until the hosts have tested a store.
const PROBING: Manner =
    Manner { patience: Duration::from_secs(15), turn_away: Duration::from_secs(12), ..CHANGE };

impl Client {
    /// `GET /v1/instances/{name}/backup-policy`
    pub async fn backup_policy(&self, name: &str) -> Result<BackupPolicy, ClientError> {
        let path = format!("{}/backup-policy", instance(name));
        self.call(Method::GET, &path, None::<&()>, &PLAIN).await
    }

    /// `PATCH /v1/instances/{name}/backup-policy`
    pub async fn change_backup_policy(
        &self,
        name: &str,
        change: &ChangeBackupPolicy,
    ) -> Result<BackupPolicy, ClientError> {
        let path = format!("{}/backup-policy", instance(name));
        self.call(Method::PATCH, &path, Some(change), &PROBING).await
    }

    /// `GET /v1/backups`, or those of one instance: `GET /v1/instances/{name}/backups`. The newest first.
    pub async fn backups(&self, name: Option<&str>) -> Result<Vec<Backup>, ClientError> {
        let path = match name {
            Some(name) => format!("{}/backups", instance(name)),
            None => "/v1/backups".to_owned(),
        };
        self.call(Method::GET, &path, None::<&()>, &PLAIN).await
    }

    /// `GET /v1/backups/{id}`
    pub async fn backup_with_id(&self, id: &str) -> Result<Backup, ClientError> {
        self.call(Method::GET, &backup(id), None::<&()>, &PLAIN).await
    }

    /// `POST /v1/instances/{name}/backups`; the result is a [`Backup`].
    pub async fn create_backup(&self, name: &str) -> Result<JobStatus, ClientError> {
        let path = format!("{}/backups", instance(name));
        self.call(Method::POST, &path, None::<&()>, &ONCE).await
    }

    /// `POST /v1/backups/find`; the result is a list of [`Backup`].
    pub async fn find_backups(&self, request: &FindBackups) -> Result<JobStatus, ClientError> {
        self.call(Method::POST, "/v1/backups/find", Some(request), &PLAIN).await
    }

    /// `POST /v1/backups/{id}/verify`; the result is a [`Check`](crate::Check).
    pub async fn verify_backup(&self, id: &str) -> Result<JobStatus, ClientError> {
        self.call(Method::POST, &format!("{}/verify", backup(id)), None::<&()>, &ONCE).await
    }

    /// `POST /v1/backups/{id}/export`; the result is a [`BackupFile`](crate::BackupFile).
    pub async fn export_backup(
        &self,
        id: &str,
        request: &ExportBackup,
    ) -> Result<JobStatus, ClientError> {
        self.call(Method::POST, &format!("{}/export", backup(id)), Some(request), &ONCE).await
    }

    /// `DELETE /v1/backups/{id}`
    pub async fn delete_backup(&self, id: &str) -> Result<JobStatus, ClientError> {
        self.call(Method::DELETE, &backup(id), None::<&()>, &ONCE).await
    }

    /// `POST /v1/instances/{name}/restore`; the result is a [`Restored`](crate::Restored), or for keys a
    /// [`KeysOutcome`](crate::KeysOutcome).
    pub async fn restore(
        &self,
        name: &str,
        request: &RestoreRequest,
    ) -> Result<JobStatus, ClientError> {
        let path = format!("{}/restore", instance(name));
        self.call(Method::POST, &path, Some(request), &ONCE).await
    }

    /// `DELETE /v1/instances/{name}/restore`: the state before the last restore in place comes back. The result is a
    /// [`Restored`](crate::Restored).
    pub async fn undo_restore(&self, name: &str) -> Result<JobStatus, ClientError> {
        let path = format!("{}/restore", instance(name));
        self.call(Method::DELETE, &path, None::<&()>, &ONCE).await
    }

    /// The same, although keys were restored since.
    pub async fn force_undo_restore(&self, name: &str) -> Result<JobStatus, ClientError> {
        let path = format!("{}/restore?force=true", instance(name));
        self.call(Method::DELETE, &path, None::<&()>, &ONCE).await
    }

    /// `POST /v1/deleted/{name}/erase`; the result is an [`Erased`](crate::Erased).
    pub async fn erase(
        &self,
        name: &str,
        request: &crate::EraseRequest,
    ) -> Result<JobStatus, ClientError> {
        let path = format!("/v1/deleted/{}/erase", plain(name));
        self.call(Method::POST, &path, Some(request), &ONCE).await
    }

    /// `GET /v1/jobs/{id}`
    pub async fn job(&self, id: u64) -> Result<JobStatus, ClientError> {
        self.call(Method::GET, &format!("/v1/jobs/{id}"), None::<&()>, &PLAIN).await
    }

    /// `GET /v1/deleted`: instances in the recycle bin, the newest first.
    pub async fn deleted(&self) -> Result<Vec<DeletedInstance>, ClientError> {
        self.call(Method::GET, "/v1/deleted", None::<&()>, &PLAIN).await
    }

    /// `POST /v1/deleted/{name}`; asked twice it finds that the instance is there.
    pub async fn undelete(
        &self,
        name: &str,
        request: &Undelete,
    ) -> Result<InstanceSummary, ClientError> {
        let path = format!("/v1/deleted/{}", plain(name));
        self.call(Method::POST, &path, Some(request), &ONCE).await
    }

    /// `DELETE /v1/deleted/{name}`: the data of deleted instances of that name is removed for good; one that runs is not touched.
    pub async fn remove_deleted(&self, name: &str) -> Result<(), ClientError> {
        let path = format!("/v1/deleted/{}", plain(name));
        self.call::<(), serde_json::Value>(Method::DELETE, &path, None, &ONCE).await.map(drop)
    }

    /// `DELETE /v1/instances/{name}?now=true`: its data is removed for good, also that of one in the recycle bin.
    pub async fn remove_instance(&self, name: &str) -> Result<(), ClientError> {
        let path = format!("{}?now=true", instance(name));
        self.call::<(), serde_json::Value>(Method::DELETE, &path, None, &ONCE).await.map(drop)
    }

    /// `POST /v1/hosts/{host}/transfer`; said again when something has changed.
    pub async fn tell_transfer(
        &self,
        host: &str,
        report: &TransferReport,
    ) -> Result<(), ClientError> {
        let path = format!("/v1/hosts/{host}/transfer");
        self.call::<_, serde_json::Value>(Method::POST, &path, Some(report), &PLAIN).await.map(drop)
    }
}

fn backup(id: &str) -> String {
    format!("/v1/backups/{}", plain(id))
}
