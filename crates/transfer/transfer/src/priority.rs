//! Which work yields the CPU to the nodes of its host.
//!
//! Tests of backups, exports, uploads of images and sweeps yield. On a busy host such work takes about ten times as long.
//! So restores do not yield, and neither do the threads that archive logs, which must keep up with the writes.

use api::{JobWork, TransferTask};
use rustix::process::{getpriority_process, setpriority_process};

const NICENESS: i32 = 10;

/// Whether a job reads much data, and no recovery waits for the job.
pub(crate) fn can_wait(work: &JobWork) -> bool {
    matches!(
        work,
        JobWork::Check { .. }
            | JobWork::Task(TransferTask::Verify { .. } | TransferTask::Export { .. })
    )
}

/// Lowers the priority of the calling thread, and of the threads that it starts later. Only root could raise it again.
pub(crate) fn lower() {
    let lowered =
        getpriority_process(None).and_then(|it| setpriority_process(None, it.max(NICENESS)));
    if let Err(error) = lowered {
        tracing::debug!(%error, "the priority stays as it is");
    }
}
