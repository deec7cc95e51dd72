//! The consequences of becoming a region, and of a promotion. `merge::rules` has the refusals themselves.

use base::limits::RESENT_BYTES_MAX;
use base::patterns;
use catalog::Flag;
use protocol::parameters::KEEP_TOGETHER_FOUND;

use super::{Change, Keys, Sharing, counted};

const WAY_OUT: &str = "`--keys` of `global create` can leave such keys out";

const _: () = assert!(RESENT_BYTES_MAX == 4 << 20, "the texts below name this limit");

/// Commands that lose something in a global instance.
const COMMANDS: &[(&str, &str)] = &[
    ("swapdb", "SWAPDB will be refused"),
    (
        "setbit setrange append bitfield",
        "a change inside a shared string will be refused above 4 MiB, and the latest such change wins for the whole string",
    ),
    (
        "json.set json.mset json.merge json.del json.arrappend json.arrinsert json.numincrby",
        "a change inside a shared JSON document will be refused above 4 MiB, and the latest such change wins for the whole document",
    ),
    ("flushdb flushall", "a flush will remove the shared keys of all regions"),
    ("watch", "WATCH will not notice a write that another region makes at the same time"),
    ("xread", "XREAD will skip the entries that arrive late from another region"),
];

impl Change<'_> {
    pub(super) fn of_regions(self) -> Vec<String> {
        let Some(sharing) = &self.after.sharing else { return Vec::new() };
        let mut found = Vec::new();
        if self.before.sharing.is_none() {
            match sharing.is_read_only {
                true => found.extend(self.refused_writes()),
                false => found.extend(self.changed_writes(sharing)),
            }
            let groups = self.before.values.text(KEEP_TOGETHER_FOUND);
            if !groups.is_empty() {
                let count = counted(groups.split(' ').count() as u64, "automatic key group");
                found.push(format!(
                    "{count} will end ({groups}), so these queues get several times dearer. A hash tag prevents that"
                ));
            }
        }
        let was_writable = self.before.sharing.as_ref().is_some_and(|it| !it.is_read_only);
        if !was_writable && !sharing.is_read_only {
            found.extend(self.evictions());
        }
        found
    }

    fn refused_writes(self) -> Option<String> {
        let uses = self.workload.uses(|spec| spec.has(Flag::Write))?;
        let clients = counted(self.workload.clients, "client");
        Some(format!(
            "writes of shared keys will be refused until a promotion: {uses} so far, {clients} now"
        ))
    }

    fn changed_writes(self, sharing: &Sharing) -> Vec<String> {
        let (workload, mut found) = (self.workload, Vec::new());
        let adds = workload.uses_of("bf.add bf.madd bf.insert");
        match (workload.filters.text("Bloom filter"), adds) {
            (Some(filters), adds) => found.push(format!(
                "{filters} will take no more items, because regions cannot merge them{}. {WAY_OUT}",
                adds.map(|adds| format!(": {adds} so far")).unwrap_or_default()
            )),
            (None, Some(adds)) if sharing.patterns.is_empty() || !workload.unchecked.is_empty() => {
                found.push(format!(
                    "shared Bloom filters will take no items: {adds} so far. {WAY_OUT}"
                ));
            }
            (None, _) => {}
        }
        let is_shared = |key: &str| {
            sharing.patterns.is_empty()
                || sharing.patterns.iter().any(|it| patterns::selects(it, key.as_bytes()))
        };
        let limit = format!("above {} MiB", RESENT_BYTES_MAX >> 20);
        for (kind, noun, loss) in [
            ("string", "string", "will refuse SETBIT, BITFIELD, SETRANGE and APPEND"),
            ("ReJSON-RL", "JSON document", "will refuse changes of their parts"),
            ("list", "list", "may refuse LINSERT"),
        ] {
            let mut keys = Keys::default();
            let large =
                workload.large.iter().filter(|it| it.memory_bytes > RESENT_BYTES_MAX as u64);
            large
                .filter(|it| it.kind == kind && is_shared(&it.key))
                .for_each(|it| keys.add(|| it.key.clone()));
            let is_harmed = kind != "list" || workload.calls.contains_key("linsert");
            let keys = keys.text(noun).filter(|_| is_harmed);
            found.extend(keys.map(|keys| format!("{keys} {limit} {loss}. {WAY_OUT}")));
        }
        found.extend(COMMANDS.iter().filter_map(|(names, loss)| {
            Some(format!("{loss}: {} so far", workload.uses_of(names)?))
        }));
        found
    }

    fn evictions(self) -> Option<String> {
        let values = &self.after.values;
        let policy = values.text("maxmemory-policy");
        (policy != "noeviction" && values.text("maxmemory") != "0").then(|| {
            format!(
                "a shared key that this region evicts by {policy} will be removed in all regions"
            )
        })
    }
}
