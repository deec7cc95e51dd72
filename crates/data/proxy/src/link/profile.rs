//! A profile is the user, database and protocol of a connection to a node. Clients with the same profile share their links.
//!
//! ```text
//!   (user, db, protocol) --> Profile { links: one for each shard, opened for the first request }
//!            ^ client
//! ```

use std::collections::HashMap;

use net::Token;
use slab::Slab;
use wire::resp::reply::Protocol;

use super::LinkId;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ProfileId(usize);

/// Identifies a profile: the arguments of `POLLUX SERVE`, and the client that tracks keys.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Key {
    pub(crate) user: Box<[u8]>,
    pub(crate) db: u16,
    pub(crate) is_resp3: bool,
    /// A client that tracks keys. Shards remember its reads by link, so no other client may use these links.
    pub(crate) tracker: Option<Token>,
    /// CLIENT CACHING applies to the requests. They share the links of the profile that has the same key without this flag.
    pub(crate) is_caching_said: bool,
}

impl Key {
    /// The key of the profile whose links the requests use.
    pub(crate) fn without_caching(&self) -> Key {
        Key { is_caching_said: false, ..self.clone() }
    }
}

#[derive(Debug)]
struct Profile {
    key: Key,
    /// How many clients, links and pending answers refer to the profile.
    holders: usize,
    /// The shared link to each shard, by the place of the shard in the map.
    links: Vec<Option<LinkId>>,
}

#[derive(Debug, Default)]
pub(crate) struct Profiles {
    profiles: Slab<Profile>,
    by_key: HashMap<Key, ProfileId>,
}

impl Profiles {
    /// Finds or creates the profile, and counts a new holder.
    pub(crate) fn hold(&mut self, user: &[u8], db: u16, protocol: Protocol) -> ProfileId {
        let is_resp3 = protocol == Protocol::Resp3;
        self.hold_key(Key {
            user: user.into(),
            db,
            is_resp3,
            tracker: None,
            is_caching_said: false,
        })
    }

    pub(crate) fn hold_key(&mut self, key: Key) -> ProfileId {
        let profiles = &mut self.profiles;
        let id = *self.by_key.entry(key.clone()).or_insert_with(|| {
            ProfileId(profiles.insert(Profile { key, holders: 0, links: Vec::new() }))
        });
        profiles[id.0].holders += 1;
        id
    }

    /// One more holder.
    pub(crate) fn share(&mut self, id: ProfileId) -> ProfileId {
        self.profiles[id.0].holders += 1;
        id
    }

    /// Drops one holder. Links are holders too, so a profile without holders has no links.
    pub(crate) fn release(&mut self, id: ProfileId) {
        let profile = &mut self.profiles[id.0];
        profile.holders -= 1;
        if profile.holders == 0 {
            let profile = self.profiles.remove(id.0);
            self.by_key.remove(&profile.key);
        }
    }

    pub(crate) fn key(&self, id: ProfileId) -> &Key {
        &self.profiles[id.0].key
    }

    pub(crate) fn protocol(&self, id: ProfileId) -> Protocol {
        if self.key(id).is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 }
    }

    /// The shared link to the shard at this place, if there is one.
    #[inline]
    pub(crate) fn link(&self, id: ProfileId, place: usize) -> Option<LinkId> {
        self.profiles[id.0].links.get(place).copied().flatten()
    }

    /// Whether two profiles use the same links.
    pub(crate) fn share_links(&self, one: ProfileId, other: ProfileId) -> bool {
        self.key(one).without_caching() == self.key(other).without_caching()
    }

    /// The links that profiles with this key share.
    pub(crate) fn links_of(&self, key: &Key) -> Vec<LinkId> {
        let profile = self.by_key.get(key).map(|id| &self.profiles[id.0]);
        profile.into_iter().flat_map(|profile| profile.links.iter().flatten().copied()).collect()
    }

    pub(crate) fn set_link(&mut self, id: ProfileId, place: usize, link: LinkId) {
        let links = &mut self.profiles[id.0].links;
        if place >= links.len() {
            links.resize(place + 1, None);
        }
        links[place] = Some(link);
    }

    /// The link is gone, or is not shared any more.
    pub(crate) fn forget_link(&mut self, id: ProfileId, link: LinkId) {
        for place in &mut self.profiles[id.0].links {
            if *place == Some(link) {
                *place = None;
            }
        }
    }

    /// Sorts the links by the new places of their shards, which `place_of` returns. Returns the links whose shard is gone.
    pub(crate) fn rearrange(
        &mut self,
        mut place_of: impl FnMut(LinkId) -> Option<usize>,
    ) -> Vec<LinkId> {
        let mut gone = Vec::new();
        for id in self.profiles.iter().map(|(id, _)| ProfileId(id)).collect::<Vec<_>>() {
            let links = std::mem::take(&mut self.profiles[id.0].links);
            for link in links.into_iter().flatten() {
                match place_of(link) {
                    Some(place) => self.set_link(id, place, link),
                    None => gone.push(link),
                }
            }
        }
        gone
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_of_a_kind_share_a_profile() {
        let mut profiles = Profiles::default();
        let one = profiles.hold(b"a", 0, Protocol::Resp2);
        assert_eq!(profiles.hold(b"a", 0, Protocol::Resp2), one);
        let others =
            [(b"b", 0, Protocol::Resp2), (b"a", 1, Protocol::Resp2), (b"a", 0, Protocol::Resp3)];
        for (user, db, protocol) in others {
            assert_ne!(profiles.hold(user, db, protocol), one);
        }
        profiles.set_link(one, 1, LinkId(7));
        assert_eq!((profiles.link(one, 1), profiles.link(one, 0)), (Some(LinkId(7)), None));
        profiles.forget_link(one, LinkId(7));
        assert_eq!(profiles.link(one, 1), None);
        profiles.release(one);
        assert_eq!(profiles.key(one).db, 0);
        profiles.release(one);
        assert_eq!((profiles.by_key.len(), profiles.profiles.len()), (3, 3));
    }

    #[test]
    fn links_follow_their_shards() {
        let mut profiles = Profiles::default();
        let id = profiles.hold(b"a", 0, Protocol::Resp2);
        (0..3).for_each(|place| profiles.set_link(id, place, LinkId(place)));
        // The first shard is gone.
        assert_eq!(profiles.rearrange(|link| link.0.checked_sub(1)), [LinkId(0)]);
        let links = [0, 1, 2].map(|place| profiles.link(id, place));
        assert_eq!(links, [Some(LinkId(1)), Some(LinkId(2)), None]);
    }
}
