//! The executor's part in taking over the data of another server.

use binlog::OpenError;
use protocol::message::{Source, SourceStop};

use crate::interop::probe::Probe;
use crate::turn::Executor;

impl Executor {
    /// The share of a turn that belongs to the server whose data the instance takes over.
    pub(crate) fn adopt(&mut self) -> Result<(), OpenError> {
        if self.node.adoption.is_none() && self.node.sink.is_none() {
            return Ok(());
        }
        let replication = self.node.replication.as_deref();
        let is_leading = replication.is_some_and(|replication| {
            replication.is_master() && replication.check_complete().is_ok()
        });
        let is_following = is_leading && self.node.adoption.is_some();
        if let Some(replication) = &mut self.node.replication {
            replication.follow_source(is_following);
        }
        if !is_following {
            self.end_adoption(is_leading);
            return Ok(());
        }
        if self.node.holds.fence_until.is_some() {
            // Another node is to have everything; what comes now is for that one, or comes again.
            self.node.leave_master();
            return Ok(());
        }
        let mut adoption = self.node.adoption.take().expect("looked at above");
        if self.node.sink.is_none() {
            let Source { host, port, .. } = adoption.order.clone();
            self.node.follow_redis(&mut self.keys, host, port, 0);
            if let Some(sink) = &mut self.node.sink {
                sink.log_in_as(adoption.login());
            }
        }
        if adoption.probe.is_none() {
            let Source { host, port, .. } = adoption.order.clone();
            let request = self.node.request(&self.keys, (host, port), Some(adoption.login()));
            let probe = request.and_then(|request| {
                Probe::start(request, self.wake_handle()).map_err(|error| error.to_string())
            });
            match probe {
                Ok(probe) => adoption.probe = Some(probe),
                Err(error) => tracing::warn!(error, "the source cannot be asked"),
            }
        }
        if let Some(why) = adoption.findings().partial {
            self.node.stop_following(&mut self.keys, SourceStop::PartOfCluster, &why);
        }
        let is_up = self.node.sink.as_ref().is_some_and(|sink| sink.is_up());
        adoption.look(is_up, self.keys.stream().offset(), &self.keys);
        self.node.adoption = Some(adoption);
        self.follow_redis()
    }

    /// The instance has its data and takes writes, or this node is not its master any more.
    fn end_adoption(&mut self, is_leading: bool) {
        if let Some(adoption) = &mut self.node.adoption {
            (adoption.probe, adoption.last_op) = (None, None);
        }
        let Some(sink) = &self.node.sink else { return };
        if sink.is_replacing() {
            self.node.is_loading = false;
        }
        if is_leading {
            self.node.lead_alone(&mut self.keys);
        } else {
            // What comes next is not of the history that was followed.
            self.node.ask_for_image(&mut self.keys);
            self.node.sink = None;
        }
    }
}
