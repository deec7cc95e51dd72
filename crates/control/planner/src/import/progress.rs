//! Judges the first copy of an import. The leader applies these rules; without an operation, the command line does.

use api::progress::Progress;
use api::{ApiError, CutoverRequest, ErrorCode, InstanceStatus, SourceState};
use base::Tick;

use super::cutover::remedy_of_stop;

/// The import fails if the source cannot be followed for this long, ms.
const TROUBLE_MS_MAX: u64 = 5_000;
/// The timeout for the cutover of a file, ms. No writes are on their way.
const FILE_CUTOVER_MS: u64 = 60_000;

/// Watches an instance until it has all data of its source.
#[derive(Debug)]
pub struct FirstCopy {
    /// The source is a command that serves a file.
    is_file: bool,
    trouble_since: Option<Tick>,
}

impl FirstCopy {
    pub fn new(is_file: bool) -> FirstCopy {
        FirstCopy { is_file, trouble_since: None }
    }

    /// The result is `None` if a cutover has ended the import.
    pub fn judge(
        &mut self,
        instance: &InstanceStatus,
        now: Tick,
    ) -> Result<Progress<Option<SourceState>>, ApiError> {
        let name = &instance.name;
        let Some(source) = instance.source.as_ref().filter(|source| !source.is_following()) else {
            return Ok(Progress::Done(instance.source.clone()));
        };
        if source.stopped.is_some() {
            let error = ApiError::new(ErrorCode::NotEligible, format!("instance {name} {source}"));
            return Err(error.hint(remedy_of_stop(name, source)));
        }
        let mut nodes = instance.shards.iter().flat_map(|shard| &shard.nodes);
        let trouble = source.problem.as_ref().or_else(|| nodes.find_map(|it| it.error.as_ref()));
        self.trouble_since = trouble.map(|_| self.trouble_since.unwrap_or(now));
        let is_lasting = self.trouble_since.is_some_and(|at| now.ms_since(at) > TROUBLE_MS_MAX);
        let Some(why) = trouble.filter(|_| is_lasting) else {
            return Ok(Progress::Waiting(source.percent, format!("{name} {source}")));
        };
        let SourceState { host, port, .. } = source;
        let text = format!("instance {name} cannot follow redis://{host}:{port}: {why}");
        Err(ApiError::new(ErrorCode::NotEligible, text).hint(match self.is_file {
            true => FILE_HINT.to_owned(),
            false => format!(
                "it goes on trying. For another address or password: `pollux instance delete {name} --yes`, and create it again"
            ),
        }))
    }
}

/// The hint when the import of a file fails.
pub const FILE_HINT: &str = "the command that imports the file serves the data there: \
    that command must keep running, and the hosts of the cluster must reach it";

/// The cutover that ends the import of a file. `force`: the data may be above `maxmemory`.
pub fn file_cutover(source: Option<&SourceState>, force: bool) -> Result<CutoverRequest, ApiError> {
    if let Some(why) = source.and_then(SourceState::overflow).filter(|_| !force) {
        let hint = "give it more memory with --set maxmemory=SIZE, or accept that with --force";
        return Err(ApiError::new(ErrorCode::NotEligible, why).hint(hint));
    }
    let timeout_ms = Some(FILE_CUTOVER_MS);
    Ok(CutoverRequest { force, writers_stopped: true, source_lost: false, timeout_ms })
}
