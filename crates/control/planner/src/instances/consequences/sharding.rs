//! The consequences of another edition, and of a second shard.

use catalog::CommandSpec;
use catalog::routing::{Routing, routing};
use protocol::parameters::CROSS_SLOT_TRANSACTIONS;

use super::{Change, Shape, counted};

/// The commands that are one atomic step on several keys.
const TRANSACTIONS: &str = "exec eval evalsha eval_ro evalsha_ro fcall fcall_ro rename renamenx copy lmove blmove \
    rpoplpush brpoplpush smove msetnx msetex bitop pfmerge sdiffstore sinterstore sunionstore zdiffstore zinterstore \
    zunionstore zrangestore geosearchstore";

impl Shape {
    fn refuses_several_slots(&self) -> bool {
        self.has_proxies && self.values.text(CROSS_SLOT_TRANSACTIONS) != "atomic"
    }
}

impl Change<'_> {
    pub(super) fn of_sharding(self) -> Vec<String> {
        let Change { before, after, workload } = self;
        let mut found = Vec::new();
        let mut note = |uses: Option<String>, text: &dyn Fn(&str) -> String| {
            found.extend(uses.as_deref().map(text))
        };
        if after.has_proxies && !before.has_proxies {
            let is_refused = |spec: &CommandSpec| matches!(routing(spec), Routing::Refused(_));
            note(workload.uses(is_refused), &|uses| {
                format!("the cluster edition refuses commands that are in use: {uses} so far")
            });
        }
        if before.has_proxies && !after.has_proxies {
            note(workload.uses_of("cluster|slots cluster|shards cluster|nodes"), &|uses| {
                format!("cluster-aware clients will stop working: {uses} so far")
            });
        }
        if after.refuses_several_slots() && !before.refuses_several_slots() {
            note(workload.uses_of(TRANSACTIONS), &|uses| {
                format!(
                    "transactions and scripts will fail with CROSSSLOT unless their keys share a hash tag: {uses} so far. \
                     `{CROSS_SLOT_TRANSACTIONS}=atomic` keeps them working"
                )
            });
        }
        if after.shards > 1 && before.shards == 1 {
            note(
                workload.uses_of(TRANSACTIONS).filter(|_| !after.refuses_several_slots()),
                &|uses| {
                    format!(
                        "a transaction or script with keys in several shards will take four round trips instead of one, and \
                     several times the CPU time: {uses} so far. A hash tag or `keep-together` keeps its keys in one shard"
                    )
                },
            );
            note(workload.uses_of("mset"), &|uses| {
                format!(
                    "other clients may see a part of an MSET, unless it is inside MULTI: {uses} so far"
                )
            });
        }
        if before.has_proxies != after.has_proxies && workload.clients > 0 {
            found
                .push(format!("{} will be disconnected once", counted(workload.clients, "client")));
        }
        found
    }
}
