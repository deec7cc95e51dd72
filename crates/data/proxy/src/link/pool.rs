//! All links of a worker: which links have something to send, and which are free for the next client.

use std::mem;
use std::ops::{Index, IndexMut};

use net::{Driver, Token};
use slab::Slab;

use super::queue::Due;
use super::{Link, LinkId, Purpose};

/// The most unused links that are kept for later clients.
const FREE_COUNT_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Links {
    links: Slab<Link>,
    /// The link of each connection, at the index of the connection's token.
    by_token: Vec<Option<(Token, LinkId)>>,
    /// Unused links that are ready for reuse.
    free: Vec<LinkId>,
    /// Links with something to send.
    pub(crate) to_send: Vec<LinkId>,
    /// Why a node refuses this proxy.
    pub(crate) trouble: Option<String>,
}

impl Index<LinkId> for Links {
    type Output = Link;

    #[inline]
    fn index(&self, id: LinkId) -> &Link {
        &self.links[id.0]
    }
}

impl IndexMut<LinkId> for Links {
    #[inline]
    fn index_mut(&mut self, id: LinkId) -> &mut Link {
        &mut self.links[id.0]
    }
}

impl Links {
    pub(crate) fn get(&self, id: LinkId) -> Option<&Link> {
        self.links.get(id.0)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: LinkId) -> Option<&mut Link> {
        self.links.get_mut(id.0)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (LinkId, &Link)> {
        self.links.iter().map(|(id, link)| (LinkId(id), link))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (LinkId, &mut Link)> {
        self.links.iter_mut().map(|(id, link)| (LinkId(id), link))
    }

    pub(crate) fn insert(&mut self, link: Link) -> LinkId {
        LinkId(self.links.insert(link))
    }

    pub(crate) fn remove(&mut self, id: LinkId) -> Option<Link> {
        let link = self.links.try_remove(id.0)?;
        self.to_send.retain(|listed| *listed != id);
        self.free.retain(|free| *free != id);
        Some(link)
    }

    /// The link that a connection belongs to. `None` for the connection of a client.
    #[inline]
    pub(crate) fn by_token(&self, token: Token) -> Option<LinkId> {
        match self.by_token.get(token.index()) {
            Some(Some((known, id))) if *known == token => Some(*id),
            _ => None,
        }
    }

    pub(crate) fn add_token(&mut self, token: Token, id: LinkId) {
        if token.index() >= self.by_token.len() {
            self.by_token.resize(token.index() + 1, None);
        }
        self.by_token[token.index()] = Some((token, id));
    }

    pub(crate) fn remove_token(&mut self, token: Token) {
        if self.by_token(token).is_some() {
            self.by_token[token.index()] = None;
        }
    }

    /// Takes the most recently freed link that `fits` off the free list.
    pub(crate) fn take_free(&mut self, fits: impl Fn(&Link) -> bool) -> Option<LinkId> {
        let at = self.free.iter().rposition(|id| fits(&self[*id]))?;
        Some(self.free.remove(at))
    }

    /// Puts a link on the free list, and returns its former purpose. `None`: the link is not usable, or the list is full.
    pub(crate) fn keep_free(&mut self, id: LinkId, now_ms: u64) -> Option<Purpose> {
        let link = &mut self.links[id.0];
        let is_usable = !link.is_ungreeted() && link.queue.is_empty() && link.retired_ms.is_none();
        if !is_usable || self.free.len() >= FREE_COUNT_MAX {
            return None;
        }
        link.used_ms = now_ms;
        self.free.push(id);
        Some(mem::replace(&mut link.purpose, Purpose::Free))
    }

    /// Queues a request, to be sent at the end of the turn.
    #[inline]
    pub(crate) fn push(&mut self, id: LinkId, due: Due, request: &[u8], now_ms: u64) {
        let link = &mut self.links[id.0];
        link.queue.push(due, request);
        link.used_ms = now_ms;
        link.node_position.is_due = true;
        if !link.is_listed {
            link.is_listed = true;
            self.to_send.push(id);
        }
    }

    /// Lists a link to be connected and flushed at the end of the turn.
    pub(crate) fn list(&mut self, id: LinkId) {
        if !mem::replace(&mut self[id].is_listed, true) {
            self.to_send.push(id);
        }
    }

    /// Lists the link if it has queued requests.
    pub(crate) fn list_if_queued(&mut self, id: LinkId) {
        if !self[id].queue.is_empty() {
            self.list(id);
        }
    }

    /// Whether a link has more to send. Also notes how many bytes have not left the process.
    pub(crate) fn is_unfinished(&mut self, id: LinkId, net: &Driver) -> bool {
        let link = &mut self[id];
        link.is_listed = match &mut link.connection {
            None => !link.queue.is_empty(),
            Some(connection) => {
                if net.is_open(connection.token) {
                    connection.unsent = net.output_pending(connection.token);
                }
                connection.unsent > 0 || link.queue.unhanded() > 0 && !connection.is_rewinding
            }
        };
        link.is_listed
    }

    /// The earliest time at which a link needs a turn without any event: to connect, or to send more.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        let next = |id: &LinkId| {
            let link = &self[*id];
            match &link.connection {
                None => Some(link.retry_ms),
                Some(connection) => (connection.unsent == 0).then_some(0),
            }
        };
        self.to_send.iter().filter_map(next).min()
    }

    /// Whether one of these links carries MONITOR.
    pub(crate) fn has_monitor(&self, ids: &[LinkId]) -> bool {
        let is_it = |id: &LinkId| matches!(self[*id].purpose, Purpose::Monitor { .. });
        ids.iter().any(is_it)
    }
}
