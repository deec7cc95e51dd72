//! Sends a transaction that needs no coordinator: to one shard, or in pieces.

use base::Slot;

use super::Relay;
use crate::client::transaction::{Queued, write_transaction};
use crate::link::LinkId;
use crate::link::profile::ProfileId;
use crate::link::queue::Recipient;
use crate::pending::expansion::{Expansion, is_expandable};
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::pending::pieces::Pieces;
use crate::routing::dispatch::only_reads;
use crate::settings::CrossSlot;
use crate::split::Part;

impl Relay {
    /// The shard of the slot `home` runs the commands without keys. If the client watches keys, `link` leads to that shard.
    pub(crate) fn send_transaction(
        &mut self,
        mut to: Recipient,
        profile: ProfileId,
        mut queue: Vec<Queued>,
        home: Option<Slot>,
        link: Option<LinkId>,
    ) {
        let only_reads = queue.iter().all(|queued| only_reads(queued.spec));
        let options = PartOptions { only_reads, dedicated_to: None, since_ms: self.env.now_ms };
        let map = &self.router.map;
        if self.env.view.settings.cross_slot == CrossSlot::InPieces
            && queue.iter().any(|it| is_expandable(it.spec))
        {
            let plan =
                Plan::Expansion(Expansion::of(&mut queue, map, self.profiles.protocol(profile)));
            let answer = Answer { to, profile: self.profiles.share(profile), options, plan };
            to = Recipient::Part { gather: self.gathers.insert(answer, 1), part: 0 };
        }
        let home = home.and_then(|slot| map.owner(slot)).unwrap_or_else(|| map.any());
        let (plan, parts) = match Pieces::cut(&queue, map, home, link.is_some()) {
            Some((pieces, parts)) => {
                if let Some(client) =
                    self.gathers.client_of(to).and_then(|it| self.clients.get_mut(it))
                {
                    client.flow.must_settle = true;
                }
                (Plan::Pieces(pieces), parts)
            }
            None => {
                let request = write_transaction(queue.iter().map(|queued| &*queued.request));
                (Plan::Last, vec![Part { shard: home, request, replies: queue.len() + 2 }])
            }
        };
        let answer = Answer { to, profile: self.profiles.share(profile), options, plan };
        self.gather_by(answer, parts, link);
    }
}
