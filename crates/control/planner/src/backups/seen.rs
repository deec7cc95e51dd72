//! What the leader remembers of archives and backups: the newest word of each host.

pub(super) mod sharing;

use std::collections::{BTreeMap, BTreeSet};

use api::{ArchiveState, LeftArchive, LogNeed, TransferReport, is_shared};
use base::{NodeId, Position, ShardId, Tick, UnixMs};

use self::sharing::{Sharing, SharingTest};
use crate::observed::Observed;
use crate::state::{Instance, Shard, State};

/// Backups are looked after once in so many ms, and for so long then, so that one decision can follow another.
const LOOK_EVERY_MS: u64 = 1_000;
const LOOK_MS: u64 = 100;
/// Workers report every 10 s: one that is silent for longer than this, ms, is gone.
const SILENT_MS: u64 = 35_000;
/// A host that is silent for this long, ms, is not expected to report a worker.
const HOST_GONE_MS: u64 = 10_000;
/// Workers tell a new leader of their archives within this time, ms: they start 5 s after their agents, and report every 5 s.
const LISTED_MS: u64 = 8_000;
/// Of two archives of a shard that reach so close to the present, ms, the longer one counts.
const SAME_END_MS: u64 = 60_000;
/// What a node says of itself is here within this, ms.
const TOLD_MS: u64 = 1_000;
/// Replicas have what their master wrote, and a report of their archive is here, within this, ms.
const LEVEL_MS: u64 = 250;
/// A command that waits for an archive says so after each report. After this time without a word it waits no longer, ms.
const AWAITED_MS: u64 = 1_000;

#[derive(Clone, Debug, Default)]
pub struct SeenBackups {
    /// What the clock of this server shows; 0: not known, so nothing is due.
    pub time: UnixMs,
    /// By host, with the arrival.
    reports: BTreeMap<String, (Tick, TransferReport)>,
    /// The hosts that have reported an archive of the shard. Some of them may have dropped that archive since.
    archivers: BTreeMap<ShardId, BTreeSet<String>>,
    /// When this leader heard first of a removal of many keys, by its shard and the op before it.
    removals: BTreeMap<(ShardId, Position), Tick>,
    /// When an archive of the shard last had all that it is to have; of one that never had, when this leader first knew the shard.
    heard: BTreeMap<ShardId, Tick>,
    /// By instance: when a command last said that it waits for the archives.
    awaited: BTreeMap<String, Tick>,
    looked_at: Option<Tick>,
    pub sharing: Sharing,
}

/// Whether stores have everything that was written to the instance until then.
pub fn has_all_until(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    until: UnixMs,
    now: Tick,
) -> bool {
    // An older time is about another instance that had the name then.
    let is_older = until < desired.backups_of(&instance.name).since;
    let has_all = |id: &ShardId| {
        let shard = desired.shards.get(id);
        is_empty(observed, *id, until, now)
            || shard.is_some_and(|shard| observed.backups.is_whole(shard, until, now))
    };
    is_older || instance.shards.iter().all(has_all)
}

/// Whether a store has an op. Of several shards nobody knows which one it belongs to.
pub fn has_op(observed: &Observed, instance: &Instance, op: Position) -> bool {
    let mut archives = observed.backups.archives(instance);
    instance.shards.len() == 1
        && archives.any(|(_, archive)| archive.reach.is_some_and(|(_, to)| to.position >= op))
}

/// Whether this leader has heard of each host and its worker, apart from hosts that are gone.
pub fn have_workers_reported(desired: &State, observed: &Observed, now: Tick) -> bool {
    desired.hosts.keys().all(|host| {
        let report = observed.backups.reports.get(host);
        let is_recent = report.is_some_and(|(at, _)| now.ms_since(*at) < SILENT_MS);
        is_recent && observed.hosts.contains_key(host)
            || observed.host_silent_ms(host, now) >= HOST_GONE_MS
    })
}

/// The tests of shared stores that are due. The caller passes each result to [`Sharing::note`].
pub fn sharing_tests(desired: &State, observed: &mut Observed, now: Tick) -> Vec<SharingTest> {
    let mut able = observed.backups.workers("", now);
    able.retain(|host| !observed.agent_lacks(host, api::Capability::StoreChecks));
    let users = desired.nodes.values().filter_map(|node| {
        let instance = &desired.shards.get(&node.shard)?.instance;
        let store = &desired.backups.get(instance)?.policy.store;
        is_shared(store).then_some([store.as_str(), instance.as_str(), node.host.as_str()])
    });
    observed.backups.sharing.due(users, &able, now)
}

/// Whether this leader is so new that its list of backups may still grow.
pub fn is_list_incomplete(desired: &State, observed: &Observed, now: Tick) -> bool {
    let is_starting = observed.backups.reports().any(|(_, report)| report.is_starting);
    now.ms_since(observed.leading_since) < LISTED_MS
        && (is_starting || !have_workers_reported(desired, observed, now))
}

/// Whether nothing was written to the shard until then: its nodes have said so since.
fn is_empty(observed: &Observed, shard: ShardId, until: UnixMs, now: Tick) -> bool {
    let nodes = observed.nodes.values().filter_map(|seen| Some((seen, seen.state.as_ref()?)));
    let mut nodes = nodes.filter(|(_, state)| state.shard == shard).peekable();
    let said = |at: Tick| UnixMs(observed.backups.time.0.saturating_sub(now.ms_since(at)));
    let is_new = |at: Tick| said(at) >= until.plus_ms(TOLD_MS);
    nodes.peek().is_some() && nodes.all(|(seen, state)| state.opid == 0 && is_new(seen.answered_at))
}

/// An archive that nobody has written to for `ms` more. `error`: why the worker does not run; one that is soon back is no trouble.
fn unattended(mut archive: ArchiveState, error: Option<&String>, ms: u64) -> ArchiveState {
    archive.lag_ms = archive.lag_ms.map(|lag_ms| lag_ms.saturating_add(ms));
    if archive.lag_ms.is_none_or(|lag_ms| lag_ms > SILENT_MS) {
        archive.error = error.cloned().or(archive.error);
    }
    archive
}

fn shards_in(report: &TransferReport) -> impl Iterator<Item = ShardId> {
    let left = report.left.iter().map(|archive| archive.shard);
    report.archives.iter().map(|archive| archive.shard).chain(left)
}

impl SeenBackups {
    /// Takes in what the worker of a host says. While it starts, or does not run, what it said before of its archives still holds.
    pub fn hear(&mut self, host: &str, mut report: TransferReport, now: Tick) {
        if (report.is_starting || report.error.is_some())
            && let Some((at, former)) = self.reports.remove(host)
        {
            let told: BTreeSet<NodeId> =
                report.archives.iter().map(|archive| archive.node).collect();
            let others =
                former.archives.into_iter().filter(|archive| !told.contains(&archive.node));
            if report.left.is_empty() {
                report.left = former.left;
            }
            let error = report.error.as_ref();
            report
                .archives
                .extend(others.map(|archive| unattended(archive, error, now.ms_since(at))));
        }
        for shard in shards_in(&report) {
            self.archivers.entry(shard).or_default().insert(host.to_owned());
        }
        self.reports.insert(host.to_owned(), (now, report));
    }

    /// A command waits for the newest writes of the instance, so its workers are to archive them at once.
    pub fn note_awaited(&mut self, name: &str, now: Tick) {
        self.awaited.insert(name.to_owned(), now);
    }

    pub(super) fn is_awaited(&self, name: &str, now: Tick) -> bool {
        self.awaited.get(name).is_some_and(|at| now.ms_since(*at) < AWAITED_MS)
    }

    /// Whether it is time to look after backups.
    pub fn is_time(&self, now: Tick) -> bool {
        let is_now = self.looked_at.is_some_and(|at| now.ms_since(at) < LOOK_MS);
        is_now && self.time > UnixMs(0)
    }

    pub(crate) fn refresh(&mut self, desired: &State, observed: &Observed, now: Tick) {
        if self.looked_at.is_some_and(|at| now.ms_since(at) < LOOK_EVERY_MS) {
            return;
        }
        self.looked_at = Some(now);
        self.awaited.retain(|_, at| now.ms_since(*at) < AWAITED_MS);
        self.reports.retain(|host, _| desired.hosts.contains_key(host));
        // The last report of a lost host says nothing about the timeline that began without that host.
        let has_ended = |archive: &ArchiveState| {
            let backups =
                desired.shards.get(&archive.shard).and_then(|it| desired.backups.get(&it.instance));
            backups.is_some_and(|backups| backups.earlier.contains(&archive.timeline))
        };
        for (_, report) in self.reports.values_mut() {
            report.archives.retain(|archive| !has_ended(archive));
        }
        self.archivers.retain(|shard, hosts| {
            hosts.retain(|host| {
                let report = self.reports.get(host);
                report.is_some_and(|(_, it)| shards_in(it).any(|it| it == *shard))
            });
            !hosts.is_empty()
        });
        let mut told = BTreeMap::new();
        for state in observed.nodes.values().filter_map(|seen| seen.state.as_ref()) {
            for removal in &state.removals {
                let key = (state.shard, removal.before);
                told.insert(key, self.removals.get(&key).copied().unwrap_or(now));
            }
        }
        self.removals = told;
        let archives = self.reports.values().flat_map(|(_, report)| &report.archives);
        // The log alone restores nothing if it does not begin with the first op. An empty shard has nothing to archive.
        let has_begun = |it: &ArchiveState| it.reach.is_some() || it.needs == LogNeed::After(0);
        let is_whole = |it: &&ArchiveState| {
            it.lag_ms.is_some() && has_begun(it) || it.needs == LogNeed::Nothing
        };
        let whole: BTreeSet<ShardId> = archives.filter(is_whole).map(|it| it.shard).collect();
        let heard = desired.shards.keys().map(|shard| match self.heard.get(shard) {
            Some(at) if !whole.contains(shard) => (*shard, *at),
            _ => (*shard, now),
        });
        self.heard = heard.collect();
    }

    /// Whether an archive has what was written to the shard until then.
    fn is_whole(&self, shard: &Shard, until: UnixMs, now: Tick) -> bool {
        // One that was cut off knows nothing of what the others write.
        let is_level = |node: NodeId| shard.master() == Some(node) || shard.in_sync.contains(&node);
        self.reports.values().any(|(at, report)| {
            // By the clock of this server alone.
            let told = self.time.0.saturating_sub(now.ms_since(*at));
            report.archives.iter().any(|archive| {
                let whole = archive.lag_ms.map(|lag_ms| UnixMs(told.saturating_sub(lag_ms)));
                archive.shard == shard.id
                    && archive.reach.is_some()
                    && is_level(archive.node)
                    && whole.is_some_and(|whole| whole >= until.plus_ms(LEVEL_MS))
            })
        })
    }

    /// For how long nobody has told of an archive of the shard that has all it is to have, ms.
    pub(super) fn silent_ms(&self, shard: ShardId, now: Tick) -> u64 {
        self.heard.get(&shard).map_or(0, |at| now.ms_since(*at))
    }

    /// For how long this leader has known of a removal, ms.
    pub(super) fn removal_ms(&self, shard: ShardId, before: Position, now: Tick) -> u64 {
        self.removals.get(&(shard, before)).map_or(0, |since| now.ms_since(*since))
    }

    /// What the workers of all hosts say.
    pub(super) fn reports(&self) -> impl Iterator<Item = (&str, &TransferReport)> {
        self.reports.iter().map(|(host, (_, report))| (host.as_str(), report))
    }

    /// What the archive that this node's log goes to still needs of the logs of its shard.
    pub(super) fn needs(&self, shard: ShardId, node: NodeId) -> LogNeed {
        let archive = self.archives_of(shard).find(|(_, archive)| archive.node == node);
        archive.map_or(LogNeed::Unknown, |(_, archive)| archive.needs)
    }

    /// The archives of the shard, each with its host.
    pub(crate) fn archives_of(
        &self,
        shard: ShardId,
    ) -> impl Iterator<Item = (&str, &ArchiveState)> {
        self.reports_of(shard).flat_map(move |(host, report)| {
            let archives = report.archives.iter().filter(move |archive| archive.shard == shard);
            archives.map(move |archive| (host, archive))
        })
    }

    /// The archives of the shard on hosts that no longer have a node of that shard.
    pub(super) fn left_archives_of(&self, shard: ShardId) -> impl Iterator<Item = &LeftArchive> {
        let archives = self.reports_of(shard).flat_map(|(_, report)| &report.left);
        archives.filter(move |archive| archive.shard == shard)
    }

    /// The hosts that have reported an archive of the shard, or a part of one.
    pub(crate) fn hosts_with(&self, shard: ShardId) -> impl Iterator<Item = &str> {
        self.reports_of(shard).map(|(host, _)| host)
    }

    fn reports_of(&self, shard: ShardId) -> impl Iterator<Item = (&str, &TransferReport)> {
        let hosts = self.archivers.get(&shard).into_iter().flatten();
        hosts.filter_map(|host| Some((host.as_str(), &self.reports.get(host)?.1)))
    }

    /// Hosts whose workers can use the store, the best first: one that uses it already has what it needs for that.
    pub fn workers(&self, store: &str, now: Tick) -> Vec<String> {
        let uses = |report: &TransferReport| {
            // Where each host has its own, all are alike.
            is_shared(store) && report.archives.iter().any(|archive| archive.store == store)
        };
        let able = self
            .reports
            .iter()
            .filter(|(_, (at, report))| report.error.is_none() && now.ms_since(*at) < SILENT_MS);
        let mut able: Vec<((bool, bool), &String)> = able
            .map(|(host, (_, report))| {
                ((self.sharing.has_failed(store, host), !uses(report)), host)
            })
            .collect();
        able.sort_unstable();
        able.into_iter().map(|(_, host)| host.clone()).collect()
    }

    /// Why workers do not run, with their hosts.
    pub fn why_idle(&self) -> Vec<String> {
        let idle = self.reports().filter_map(|(host, report)| Some((host, report.error.as_ref()?)));
        idle.map(|(host, why)| format!("host {host}: {why}")).collect()
    }

    /// The archives of the instance that hosts have or write, each with the host.
    pub fn archives<'a>(
        &'a self,
        instance: &'a Instance,
    ) -> impl Iterator<Item = (&'a str, &'a ArchiveState)> {
        instance.shards.iter().flat_map(move |shard| self.archives_of(*shard))
    }

    /// The archive of the shard that is worth most: it reaches to the present, and back as far as any of these.
    pub(crate) fn archive<'a>(
        &'a self,
        instance: &'a Instance,
        shard: ShardId,
    ) -> Option<&'a ArchiveState> {
        let all = || {
            let archives = self.archives_of(shard).map(|(_, archive)| archive);
            archives.filter(move |_| instance.shards.contains(&shard))
        };
        let end = |archive: &ArchiveState| archive.reach.map_or(UnixMs(0), |(_, to)| to.at_ms);
        let newest = all().map(end).max()?;
        let is_current = |archive: &&ArchiveState| end(archive).plus_ms(SAME_END_MS) >= newest;
        let begin =
            |archive: &&ArchiveState| archive.reach.map_or(UnixMs(u64::MAX), |it| it.0.at_ms);
        all().filter(is_current).min_by_key(begin)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::backups::model::Backups;

    #[test]
    fn a_store_has_everything_when_its_archive_reaches_so_far() {
        let instance = json!({
            "name": "shop", "edition": "single", "endpoint": "host:1", "params": {}, "shards": ["shard-0"],
            "deleting": false,
        });
        let instance: Instance = serde_json::from_value(instance).expect("an instance");
        let shard = json!({
            "id": "shard-0", "instance": "shop", "epoch": 1, "mastership": "Vacant", "in_sync": ["node-1"],
            "nodes": ["node-1", "node-2"], "hash_seed": 0,
        });
        let mut desired = State::default();
        desired.shards.insert(ShardId(0), serde_json::from_value(shard).expect("a shard"));
        let backups = Backups { since: UnixMs(1_000), ..Backups::default() };
        desired.backups.insert("shop".to_owned(), backups);
        let mut observed = Observed::new(Tick(0));
        observed.backups.time = UnixMs(9_000);
        let has_all = |observed: &Observed, until: u64| {
            has_all_until(&desired, observed, &instance, UnixMs(until), Tick(0))
        };
        assert!(!has_all(&observed, 1_000), "nobody has told of an archive");
        assert!(has_all(&observed, 999), "another instance had the name then");
        let point = |op: u64| json!({"position": format!("1-{op}"), "at_ms": 1_000});
        for (node, lag_ms, until) in [
            ("node-1", Some(4_000), 5_000 - LEVEL_MS),
            ("node-1", None, 999),
            // It is not in sync.
            ("node-2", Some(0), 999),
        ] {
            let report = json!({"archives": [{
                "node": node, "shard": "shard-0", "timeline": "shard-0", "store": "/data", "lag_ms": lag_ms,
                "reach": [point(1), point(9)],
            }]});
            observed.backups.hear("a", serde_json::from_value(report).expect("a report"), Tick(0));
            assert!(
                has_all(&observed, until) && !has_all(&observed, until + 1),
                "{node} {lag_ms:?}"
            );
        }
    }

    #[test]
    fn an_archive_is_awaited_only_while_a_command_says_so() {
        let (mut seen, at) = (SeenBackups::default(), |ms| Tick(0).plus_ms(ms));
        seen.note_awaited("shop", at(0));
        seen.note_awaited("shop", at(500));
        assert!(seen.is_awaited("shop", at(1_499)) && !seen.is_awaited("shop", at(1_500)));
        assert!(!seen.is_awaited("other", at(500)));
    }

    #[test]
    fn backups_stay_known_while_the_worker_is_started_again() {
        let mut seen = SeenBackups::default();
        let mut hear = |second: u64, report: serde_json::Value| {
            let report = serde_json::from_value(report).expect("a report");
            seen.hear("a", report, Tick(second * 1_000_000_000));
            let archives = &seen.reports["a"].1.archives;
            archives.iter().map(|it| (it.lag_ms, it.error.clone())).collect::<Vec<_>>()
        };
        let archive = json!({
            "node": "node-1", "shard": "shard-0", "timeline": "shard-0", "store": "/data", "lag_ms": 4_000,
        });
        let works = json!({"archives": [archive]});
        assert_eq!(hear(0, works.clone()), [(Some(4_000), None)]);
        let died = json!({"error": "it has ended"});
        assert_eq!(hear(5, died.clone()), [(Some(9_000), None)]);
        assert_eq!(hear(10, json!({"is_starting": true})), [(Some(14_000), None)]);
        let ended = Some("it has ended".to_owned());
        assert_eq!(hear(60, died), [(Some(64_000), ended)]);
        assert_eq!(hear(65, works), [(Some(4_000), None)]);
        assert!(hear(70, json!({})).is_empty(), "it archives nothing any more");
    }
}
