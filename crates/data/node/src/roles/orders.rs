//! Orders: which are accepted. An order is noted at once and carried out between turns.

use std::net::SocketAddr;

use base::{Endpoint, Epoch, InSyncSet, NodeId, Tick};
use wire::resp::reply::ErrorReply;

use super::{Data, Replication, Role};
use crate::basics::clock::monotonic_clock;
use crate::data::keyspace::Keyspace;

/// The order comes again, and is taken when that is over.
const PROMISED: ErrorReply =
    ErrorReply::new("PROMISED this node has promised its master not to take its place yet");

/// The role that a node is given.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Order {
    Master {
        epoch: Epoch,
        /// Where clients are served; `None`: nowhere.
        endpoint: Option<Endpoint>,
        /// Whom it counts with.
        set: InSyncSet,
    },
    Replica {
        epoch: Epoch,
        master: NodeId,
        /// The master's node address.
        address: SocketAddr,
    },
}

impl Order {
    fn epoch(&self) -> Epoch {
        match self {
            Order::Master { epoch, .. } | Order::Replica { epoch, .. } => *epoch,
        }
    }
}

fn stale(text: &str) -> ErrorReply {
    ErrorReply::from(format!("STALE {text}"))
}

impl Replication {
    /// Takes an order. Said twice it changes nothing; of an older epoch, or against what this epoch
    /// already decided, it is refused with `-STALE`.
    pub(crate) fn accept(&mut self, mut order: Order, keys: &Keyspace) -> Result<(), ErrorReply> {
        if let Order::Master { endpoint, .. } = &mut order {
            *endpoint = self.endpoint(*endpoint);
        }
        let epoch = order.epoch();
        let newest = self.epoch.max(self.epoch_on_disk(keys));
        if epoch < newest {
            return Err(stale(&format!("epoch {epoch} is over, this is epoch {newest}")));
        }
        let is_same_epoch = epoch == self.epoch;
        match (&order, &mut self.role) {
            (Order::Master { endpoint, set, .. }, Role::Master(mastership)) if is_same_epoch => {
                let is_moved = mastership.move_endpoint(*endpoint);
                if is_moved && matches!(self.data, Data::Running) {
                    // What was wrong with the former one says nothing about this one.
                    self.error = None;
                }
                mastership.hear(set.clone());
                return Ok(());
            }
            (Order::Replica { .. }, Role::Master(_)) if is_same_epoch => {
                return Err(stale(&format!("this node is the master of epoch {epoch}")));
            }
            (Order::Master { .. }, _) if epoch == newest => {
                return Err(stale(&format!("epoch {epoch} had its master already")));
            }
            (Order::Replica { master, address, .. }, Role::Replica(upstream))
                if is_same_epoch && upstream.is_behind(*master, *address) =>
            {
                return Ok(());
            }
            (Order::Master { .. }, _) if !self.promises.may_lead(epoch, monotonic_clock()) => {
                return Err(PROMISED);
            }
            _ => {}
        }
        self.epoch = epoch;
        self.order = Some(order);
        Ok(())
    }

    /// The newest epoch that this directory was ever told of.
    fn epoch_on_disk(&self, keys: &Keyspace) -> Epoch {
        match (&self.data, keys.log()) {
            (Data::Waiting(directory), _) => directory.epoch(),
            (Data::Loading(loading), _) => loading.directory.epoch(),
            (_, Some(log)) => log.log().manifest().epoch,
            (Data::Running | Data::Lost, None) => Epoch(0),
        }
    }

    /// Whether this node is the master of `epoch` with complete data, and says so.
    pub(crate) fn check_master(&self, epoch: Epoch) -> Result<(), ErrorReply> {
        let is_leading = matches!(self.role, Role::Master(_)) && self.order.is_none();
        if !is_leading || epoch != self.epoch {
            let role = if is_leading { "the master" } else { "no master" };
            return Err(stale(&format!(
                "this node is {role} in epoch {}, not {epoch}",
                self.epoch
            )));
        }
        Ok(())
    }

    /// Everything is to be fetched from the master, whatever is here.
    pub(crate) fn resync(&mut self) -> Result<(), ErrorReply> {
        if !matches!(self.role, Role::Replica(_)) {
            return Err(ErrorReply::new("ERR only a replica fetches its data"));
        }
        self.wants_resync = true;
        Ok(())
    }

    /// Whether replicas can be served.
    pub(crate) fn check_complete(&self) -> Result<(), ErrorReply> {
        match self.data {
            Data::Running => Ok(()),
            _ => Err(ErrorReply::new("LOADING the data is being loaded")),
        }
    }

    /// The config server's leave to be master.
    pub(crate) fn grant(
        &mut self,
        nonce: u64,
        epoch: Epoch,
        ttl_ms: u64,
    ) -> Result<(), ErrorReply> {
        self.check_master(epoch)?;
        let asked = self.lease.grant(nonce, ttl_ms);
        let asked = asked.map_err(|error| stale(&error.to_string()))?;
        if let (Role::Master(mastership), Some(until)) = (&mut self.role, self.lease.until()) {
            mastership.renew(asked, until, ttl_ms);
        }
        Ok(())
    }

    /// The config server has writes held since then, or lets them go on.
    pub(crate) fn fence(&mut self, since: Option<Tick>) {
        if let Role::Master(mastership) = &mut self.role {
            mastership.fence(since);
        }
    }

    /// Names the instant of a report.
    pub(crate) fn ask(&mut self, now: Tick) -> u64 {
        self.lease.ask(now)
    }
}
