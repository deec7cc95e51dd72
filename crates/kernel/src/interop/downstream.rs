//! What the node knows of a client that is, or may become, a replica of Redis.

use std::net::Ipv4Addr;

use base::{Tick, UnixMs};
use net::Address;

use super::image::ImageReader;

/// What a client that is, or may become, a replica has said of itself.
#[derive(Debug, Default)]
pub(crate) struct Downstream {
    pub(crate) phase: Phase,
    /// `REPLCONF listening-port` and `ip-address`.
    pub(crate) listening_port: u16,
    pub(crate) announced_ip: String,
    /// It wants the image and nothing behind it.
    pub(crate) is_rdb_only: bool,
    /// It wants these parts of the image only.
    pub(crate) filter: Option<Filter>,
    /// It understands a second ID (`capa psync2`).
    pub(crate) knows_second_id: bool,
    /// It said SYNC, as Redis before 2.8, and acknowledges nothing.
    pub(crate) is_old: bool,
    /// Offset behind the last byte in its output.
    pub(crate) sent: u64,
    pub(crate) acked: u64,
    pub(crate) acked_at: UnixMs,
}

/// The parts of an image that a replica wants; the keys are none of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Filter {
    pub(crate) has_functions: bool,
}

#[derive(Debug, Default)]
pub(crate) enum Phase {
    /// A client like others.
    #[default]
    Introduced,
    /// For others, who may share the checkpoint.
    Gathering {
        since: Tick,
    },
    /// For a checkpoint: the rounds that had ended when it asked. `announced` is the op at which it will stand, once the
    /// replica was told.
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

    /// Where others reach it: what `replica-announce-ip` says, which may be a name, or where it comes from.
    pub(super) fn host(&self, peer: &Address) -> String {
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
