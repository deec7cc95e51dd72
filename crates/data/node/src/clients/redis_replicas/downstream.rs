//! The state of a client that is, or may become, a Redis replica of this node.

use std::net::Ipv4Addr;

use base::{Tick, UnixMs};
use net::Address;

use super::image::ImageReader;

/// The options and the progress of a client that is, or may become, a replica.
#[derive(Debug, Default)]
pub(crate) struct Downstream {
    pub(crate) phase: Phase,
    /// `REPLCONF listening-port` and `ip-address`.
    pub(crate) listening_port: u16,
    pub(crate) announced_ip: String,
    /// The replica wants only the image, without the stream after it.
    pub(crate) is_rdb_only: bool,
    /// The replica wants only these parts of the image.
    pub(crate) filter: Option<Filter>,
    /// The replica understands a second replication ID (`capa psync2`).
    pub(crate) knows_second_id: bool,
    /// The replica sent SYNC, like Redis before 2.8, and sends no acknowledgements.
    pub(crate) is_old: bool,
    /// The stream offset after the last byte in the replica's output.
    pub(crate) sent: u64,
    pub(crate) acked: u64,
    pub(crate) acked_at: UnixMs,
}

/// The parts of an image that a replica wants. A filtered image never contains keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Filter {
    pub(crate) has_functions: bool,
}

#[derive(Debug, Default)]
pub(crate) enum Phase {
    /// The client has not requested a sync yet.
    #[default]
    Introduced,
    /// The replica waits for other replicas that may share its checkpoint.
    Gathering {
        since: Tick,
    },
    /// The replica waits for a checkpoint. `rounds`: how many rounds had ended at its request. `announced`: the op of the
    /// checkpoint, once that op was sent to the replica.
    Waiting {
        rounds: u64,
        announced: Option<u64>,
    },
    Loading(ImageReader),
    Online,
}

impl Downstream {
    pub(crate) fn is_replica(&self) -> bool {
        !matches!(self.phase, Phase::Introduced)
    }

    pub(crate) fn is_online(&self) -> bool {
        matches!(self.phase, Phase::Online)
    }

    /// The replica's host: its `replica-announce-ip`, which may be a name, or else the address of its connection.
    pub(crate) fn host(&self, peer: &Address) -> String {
        if !self.announced_ip.is_empty() {
            return self.announced_ip.clone();
        }
        peer.ip().map_or(Ipv4Addr::LOCALHOST.into(), |peer| peer.ip()).to_string()
    }

    pub(super) fn state(&self) -> &'static str {
        match self.phase {
            Phase::Introduced | Phase::Gathering { .. } | Phase::Waiting { .. } => "wait_bgsave",
            Phase::Loading(_) => "send_bulk",
            Phase::Online => "online",
        }
    }
}
