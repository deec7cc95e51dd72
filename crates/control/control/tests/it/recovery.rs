//! Backups, recovery and the recycle bin, with a simulated host whose worker finds everything that it is asked for.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::client::{Client, ClientError};
use api::{
    ArchiveState, Backup, BackupFile, ChangeAccess, ChangeBackupPolicy, Check, CheckOutcome,
    Description, Destination, Edition, EraseRequest, Erased, ErrorCode, ExportBackup, Exported,
    FindBackups, InstanceStatus, JobResult, JobState, JobStatus, KeysOutcome, KeysRequest, LogNeed,
    PlanNotes, Point, RecoveryPlan, RestoreRequest, Restored, Role, ShardMemory, ShardPlan, Target,
    TransferJob, TransferReport, TransferTask, Undelete,
};
use base::{ClusterId, Epoch, Position, ShardId, SlotSet};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::world::{
    Host, Single, agent_client, eventually, instance, now, single, with_new_leader,
};

pub(crate) const NAME: &str = "cache";
const STORE: &str = "/data/backups";
/// The last op of all plans and backups.
const END: Position = Position { epoch: Epoch(1), opid: 70 };

/// A host with its worker.
pub(crate) struct Site {
    host: Host,
    /// What the instances were when their logs were archived last.
    described: BTreeMap<String, Description>,
    backups: BTreeMap<String, Backup>,
    /// The store refuses everything, with these words.
    trouble: Option<String>,
    /// What is wrong with the data that new nodes begin with.
    damage: Option<String>,
    /// New nodes do not get their data.
    pub(crate) holds_seeds: bool,
    /// Archives stay at [`END`].
    archive_lags: bool,
    notes: PlanNotes,
    /// The parameters that a plan names, if they were not the present ones.
    params_then: Option<BTreeMap<String, String>>,
    /// What a restore of keys finds of the memory, and how often keys were written.
    memory: Vec<ShardMemory>,
    writes_count: usize,
}

/// An instance with one node that has data, and whose log is archived.
pub(crate) async fn running() -> (Single, Site) {
    running_with(&[]).await
}

async fn running_with(params: &[(&str, &str)]) -> (Single, Site) {
    let world = single().await;
    let client = &world.client;
    let mut site = Site::new("h");
    site.host.writes = 1;
    site.host.exchange(client).await.expect("join");
    let mut wanted = instance(NAME, 0, 7000);
    wanted.params.extend(params.iter().map(|(name, value)| ((*name).into(), (*value).into())));
    client.create_instance(&wanted).await.expect("create");
    eventually("the archive to be known", async || {
        site.turn(client).await;
        client.instance(NAME).await.ok()?.recovery?.from_ms
    })
    .await;
    site.led(client, NAME).await;
    // The node hears that it is the master, and then says that it acts as one.
    for _ in 0..2 {
        site.turn(client).await;
    }
    (world, site)
}

impl Site {
    fn new(host: &str) -> Site {
        Site {
            host: Host::new(host),
            described: BTreeMap::new(),
            backups: BTreeMap::new(),
            trouble: None,
            damage: None,
            holds_seeds: false,
            archive_lags: false,
            notes: PlanNotes::default(),
            params_then: None,
            memory: Vec::new(),
            writes_count: 0,
        }
    }

    /// Report in, orders out, and everything that was ordered is done.
    pub(crate) async fn turn(&mut self, client: &Client) {
        self.host.exchange(client).await.expect("sync");
        for order in self.host.orders.nodes.clone() {
            let ends = matches!(order.role, Role::Stopped | Role::Killed | Role::Removed)
                || self.host.nodes[&order.node].lost_data;
            let process = self.host.nodes[&order.node].process.running();
            let state = self.host.nodes[&order.node].state.as_ref();
            let is_seeded = order.seed.is_some();
            let begins = order.seed.is_some_and(|seed| {
                assert_eq!(seed.end, END);
                state.is_some_and(|state| state.opid < END.opid)
            });
            if begins && self.damage.is_some() {
                let report = self.host.nodes.get_mut(&order.node).expect("it was just ordered");
                report.damage.clone_from(&self.damage);
            } else if !ends && (process.is_none() || begins) && !(is_seeded && self.holds_seeds) {
                self.host.restart(order.node, END.opid, END.epoch.0);
            }
        }
        let report = self.report();
        client.tell_transfer(&self.host.name, &report).await.expect("heard");
    }

    fn report(&mut self) -> TransferReport {
        let mut archives = Vec::new();
        for order in &self.host.orders.nodes {
            let Some(archive) = &order.archive else { continue };
            if let Some(wanted) = &archive.backup {
                let made = || backup(&wanted.id, order.shard);
                self.backups.entry(wanted.id.clone()).or_insert_with(made);
            }
            self.described.insert(archive.instance.name.clone(), archive.instance.clone());
            let begin = Point { position: Position::default(), at_ms: base::UnixMs(1) };
            let state = self.host.nodes[&order.node].state.as_ref().filter(|_| !self.archive_lags);
            let position = state.map_or(END, |state| state.position().max(END));
            let its = self.backups.values().filter(|backup| backup.shards == [order.shard]);
            archives.push(ArchiveState {
                node: order.node,
                shard: order.shard,
                timeline: archive.instance.timeline,
                store: STORE.into(),
                reach: Some((begin, Point { position, at_ms: now() })),
                gaps: Vec::new(),
                lag_ms: Some(0),
                needs: LogNeed::After(END.opid),
                differs_in: None,
                cut_offer: None,
                earlier: Vec::new(),
                bytes: 10,
                backups: its.cloned().collect(),
                error: None,
                warnings: Vec::new(),
            });
        }
        let jobs = std::mem::take(&mut self.host.orders.jobs);
        let jobs = jobs.into_iter().map(|job| self.done(job)).collect();
        TransferReport { archives, jobs, ..TransferReport::default() }
    }

    fn done(&mut self, TransferJob { id, task }: TransferJob) -> JobState {
        let result = match &self.trouble {
            Some(why) => JobResult::Failed(why.clone()),
            None => JobResult::Done(self.answer(task)),
        };
        JobState { id, percent: 100, doing: String::new(), result: Some(result) }
    }

    fn answer(&mut self, task: TransferTask) -> Value {
        match task {
            TransferTask::Plan { source, target, .. } => {
                let mut instance = self.described[&source.instance].clone();
                instance.params = self.params_then.clone().unwrap_or(instance.params);
                instance.timeline = source.timeline.unwrap_or(instance.timeline);
                let shard = ShardPlan { shard: instance.timeline, end: END, slots: SlotSet::all() };
                let at_ms = if let Target::At(at) = target { at } else { now() };
                json!(RecoveryPlan {
                    cluster: None,
                    instance,
                    shards: vec![shard],
                    at_ms,
                    bytes: 10,
                    notes: self.notes.clone()
                })
            }
            TransferTask::FindShard { shard, .. } => {
                let plan = ShardPlan { shard, end: END, slots: SlotSet::all() };
                json!({"timeline": shard, "plan": plan, "at_ms": now(), "bytes": 10, "estimated_bytes": 50 << 20})
            }
            TransferTask::Probe { store } => json!(store.contains("key-file").then_some("01")),
            TransferTask::Survey { .. } => unreachable!("nothing is migrated"),
            TransferTask::SendLog(_) => unreachable!("there is no feed"),
            TransferTask::ProbeShared { .. } => unreachable!("there is one host"),
            TransferTask::Measure { plan, .. } => {
                let usage = api::Usage { data_bytes: 40 << 20, keys: 10, ..api::Usage::default() };
                json!(BTreeMap::from([(plan.shards[0].shard, usage)]))
            }
            TransferTask::List { .. } => json!([backup("old-1", ShardId(7))]),
            TransferTask::Verify { .. } => {
                json!(Check { at_ms: now(), outcome: CheckOutcome::Verified, why: None })
            }
            TransferTask::Export { file, .. } => {
                json!(Exported { file, bytes: 10, keys: 2, expiring_hashes: 0 })
            }
            TransferTask::Delete { id, .. } => json!(self.backups.remove(&id).map(drop)),
            TransferTask::Keys { keys, nodes, .. } => {
                assert_eq!((keys.pattern.as_str(), nodes.len()), ("cart:*", 1));
                self.writes_count += usize::from(!keys.dry_run);
                json!(KeysOutcome {
                    changed: 3,
                    memory: self.memory.clone(),
                    ..KeysOutcome::default()
                })
            }
            TransferTask::Erase { erasure, .. } => {
                json!(Erased { timelines: erasure.deleted, ..Erased::default() })
            }
        }
    }

    /// Waits for an answer while the host goes on.
    pub(crate) async fn during<T>(&mut self, client: &Client, asked: impl Future<Output = T>) -> T {
        let mut asked = std::pin::pin!(asked);
        loop {
            tokio::select! {
                answer = &mut asked => return answer,
                () = self.turn(client) => {}
            }
        }
    }

    /// Waits for the result of a job; or why there is none.
    async fn result<T: DeserializeOwned>(
        &mut self,
        client: &Client,
        asked: impl Future<Output = Result<JobStatus, ClientError>>,
    ) -> Result<T, String> {
        let job = self.during(client, asked).await.expect("it begins");
        let result = eventually("the job to end", async || {
            self.turn(client).await;
            client.job(job.id).await.expect("its status").result
        });
        match result.await {
            JobResult::Done(value) => Ok(serde_json::from_value(value).expect("such a result")),
            JobResult::Failed(why) => Err(why),
        }
    }

    /// Waits until the instance has a master.
    async fn led(&mut self, client: &Client, name: &str) -> InstanceStatus {
        eventually("a master", async || {
            self.turn(client).await;
            let status = client.instance(name).await.expect("its status");
            status.shards[0].master.is_some().then_some(status)
        })
        .await
    }
}

fn backup(id: &str, shard: ShardId) -> Backup {
    Backup {
        id: id.into(),
        instance: NAME.into(),
        timeline: shard,
        shards: vec![shard],
        is_complete: false,
        newest_shard: None,
        parts_count: None,
        cut: None,
        cluster: None,
        at_ms: now(),
        position: END,
        bytes: 10,
        keys: 2,
        check: None,
        store: STORE.into(),
        host: None,
    }
}

fn code<T: std::fmt::Debug>(result: Result<T, ClientError>) -> Option<ErrorCode> {
    result.expect_err("refused").code()
}

pub(crate) fn newest(into: Destination) -> RestoreRequest {
    let (store, cluster): (Option<String>, Option<ClusterId>) = (None, None);
    let target = Target::Newest;
    let (timeline, shard_ops) = (None, BTreeMap::new());
    RestoreRequest {
        target,
        store,
        cluster,
        timeline,
        shard_ops,
        force: false,
        into,
        shift_expiry: false,
        dry_run: false,
    }
}

#[tokio::test]
async fn a_deleted_instance_comes_back_until_it_is_removed_for_good() {
    let (world, mut site) = running().await;
    let client = &world.client;
    let node = *site.host.nodes.keys().next().expect("it has a node");
    site.during(client, client.delete_instance(NAME)).await.expect("delete");
    assert!(client.status().await.expect("status").instances.is_empty());
    let deleted = client.deleted().await.expect("a list");
    assert_eq!((deleted.len(), deleted[0].name.as_str()), (1, NAME));
    assert_eq!(site.host.order(node).role, Role::Stopped, "its data stays");

    client.create_instance(&instance(NAME, 0, 7000)).await.expect("name and port are free");
    assert_eq!(code(client.undelete(NAME, &Undelete::default()).await), Some(ErrorCode::Exists));
    let other = Undelete { name: Some("old".into()), port: Some(7001) };
    let back = site.during(client, client.undelete(NAME, &other)).await.expect("it comes back");
    assert_eq!((back.endpoint.as_str(), back.nodes), ("127.0.0.1:7001", vec![node]));
    let status = site.led(client, "old").await;
    assert_eq!((status.shards[0].master, status.edition), (Some(node), Edition::Single));

    site.during(client, client.delete_instance("old")).await.expect("delete");
    client.create_instance(&instance("old", 0, 7001)).await.expect("name and port are free");
    client.remove_deleted("old").await.expect("for good, from the recycle bin");
    assert!(client.instance("old").await.is_ok(), "another one of that name stays");
    assert_eq!(code(client.remove_deleted("old").await), Some(ErrorCode::NotFound));
    assert_eq!(code(client.undelete("old", &Undelete::default()).await), Some(ErrorCode::NotFound));
    eventually("the data to be removed", async || {
        site.turn(client).await;
        let is_removed = site.host.nodes[&node].process == api::ProcessState::Removed;
        is_removed.then_some(())
    })
    .await;
    site.during(client, client.remove_instance(NAME)).await.expect("for good, at once");
    assert!(client.deleted().await.expect("a list").is_empty());
    world.server.stop().await;
}

#[tokio::test]
async fn a_deletion_for_good_outwaits_an_archive_that_lacks_the_last_writes() {
    let (world, mut site) = running().await;
    let client = &world.client;
    (site.archive_lags, site.host.writes) = (true, END.opid);
    let mut removal = std::pin::pin!(client.remove_instance(NAME));
    // Longer than the default wait of the server, and the default timeout of the client.
    let early = tokio::time::timeout(Duration::from_secs(11), &mut removal);
    site.during(client, early).await.expect_err("the deletion waits");
    site.archive_lags = false;
    let removed = site.during(client, removal).await.expect("for good");
    assert!(removed.deleting && removed.effects.is_empty(), "{removed:?}");
    world.server.stop().await;
}

#[tokio::test]
async fn a_restore_doubts_a_report_that_claims_no_lag_but_lacks_ops() {
    let (world, mut site) = running().await;
    let client = &world.client;
    (site.archive_lags, site.host.writes) = (true, END.opid);
    let request = RestoreRequest { dry_run: true, ..newest(Destination::InPlace) };
    let begun = Instant::now();
    site.result::<Value>(client, client.restore(NAME, &request)).await.expect("a plan");
    assert!(begun.elapsed() >= Duration::from_secs(5), "the report may be that old");
    world.server.stop().await;
}

#[tokio::test]
async fn a_deletion_that_may_not_wait_warns_of_the_last_writes() {
    let (world, _site) = running().await;
    let arguments = [("name", NAME), ("now", "true"), ("archive_wait_ms", "0")];
    let removal = world.client.call(api::routes::DELETE_INSTANCE, &arguments, &()).await;
    let effects = removal.expect("for good").effects.concat();
    assert!(effects.contains("may lack its last writes: "), "{effects}");
    world.server.stop().await;
}

#[tokio::test]
async fn what_a_store_has_becomes_an_instance_or_takes_the_place_of_one() {
    let (world, mut site) = running().await;
    let client = &world.client;
    let before = client.instance(NAME).await.expect("status");
    let new =
        |name: &str| newest(Destination::New { name: name.into(), endpoint: None, port: None });
    assert_eq!(code(client.restore(NAME, &new(NAME)).await), Some(ErrorCode::Exists));

    let dry = RestoreRequest { dry_run: true, ..new("copy") };
    let told: Restored = site.result(client, client.restore(NAME, &dry)).await.expect("a plan");
    assert_eq!((told.instance.as_str(), told.endpoint), ("copy", None));
    assert_eq!(code(client.instance("copy").await), Some(ErrorCode::NotFound));
    let made = site.result::<Restored>(client, client.restore(NAME, &new("copy"))).await;
    assert_eq!(made.expect("restored").endpoint.as_deref(), Some("127.0.0.1:7001"));
    let copy = client.instance("copy").await.expect("status");
    assert!(copy.shards[0].epoch > END.epoch && copy.restoring.is_none(), "{copy:?}");

    site.damage = Some("log/1-70.lz4 is damaged: it has another sum".into());
    let refused = site.result::<Restored>(client, client.restore(NAME, &new("spoiled"))).await;
    assert!(refused.is_err_and(|why| why.contains("log/1-70.lz4 is damaged")));
    assert_eq!(code(client.instance("spoiled").await), Some(ErrorCode::NotFound));
    site.damage = None;

    let in_place = newest(Destination::InPlace);
    let made = site.result::<Restored>(client, client.restore(NAME, &in_place)).await;
    assert_eq!(made.expect("restored").endpoint.as_deref(), Some("127.0.0.1:7000"));
    let after = client.instance(NAME).await.expect("status");
    assert_ne!(after.shards[0].id, before.shards[0].id);
    assert_eq!(client.deleted().await.expect("a list")[0].why, "a restore in place");
    let undone = site.result::<Restored>(client, client.undo_restore(NAME)).await;
    assert_eq!(undone.expect("as before").endpoint.as_deref(), Some("127.0.0.1:7000"));
    let after = client.instance(NAME).await.expect("status");
    assert_eq!(after.shards[0].id, before.shards[0].id);

    let keys = KeysRequest { pattern: "cart:*".into(), ..KeysRequest::default() };
    let keys = newest(Destination::Keys(keys));
    let outcome = site.result::<KeysOutcome>(client, client.restore(NAME, &keys)).await;
    assert_eq!(outcome.map(|outcome| outcome.changed), Ok(3));
    let refused = client.undo_restore(NAME).await.expect_err("the last restore is one of keys");
    assert_eq!(refused.code(), Some(ErrorCode::Conflict), "{refused}");
    let undone = site.result::<Restored>(client, client.force_undo_restore(NAME)).await;
    undone.expect("the restore in place is taken back");
    world.server.stop().await;
}

#[tokio::test]
async fn backups_are_made_tested_exported_and_removed() {
    let (world, mut site) = running().await;
    let client = &world.client;
    let made: Backup = site.result(client, client.create_backup(NAME)).await.expect("a backup");
    assert!(made.is_complete && made.id.starts_with("cache-20"), "{made:?}");
    let listed = client.backups(Some(NAME)).await.expect("a list");
    assert!(listed.iter().any(|backup| backup.id == made.id), "{listed:?}");
    let shown = client.backup_with_id(&made.id).await.expect("shown");
    assert_eq!(shown.host.as_deref(), Some("h"), "each host has its own store");
    let check: Check =
        site.result(client, client.verify_backup(&made.id)).await.expect("an outcome");
    assert_eq!(check.outcome, CheckOutcome::Verified);

    let export = |file: &str| ExportBackup { file: file.into(), shard: None, host: None };
    let relative = client.export_backup(&made.id, &export("cache.rdb")).await;
    assert_eq!(code(relative), Some(ErrorCode::Invalid));
    let wanted = export("/data/cache.rdb");
    let file: BackupFile =
        site.result(client, client.export_backup(&made.id, &wanted)).await.expect("a file");
    assert_eq!((file.host.as_str(), file.exported.file.as_str()), ("h", "/data/cache.rdb"));

    let why = Some("a bad file".into());
    let damaged = Check { at_ms: now(), outcome: CheckOutcome::Damaged, why };
    site.backups.get_mut(&made.id).expect("it is there").check = Some(damaged);
    site.turn(client).await;
    let target = Target::Backup(made.id.clone());
    let wanted = RestoreRequest { target, ..newest(Destination::InPlace) };
    assert_eq!(code(client.restore(NAME, &wanted).await), Some(ErrorCode::Conflict));

    site.result::<()>(client, client.delete_backup(&made.id)).await.expect("removed");
    eventually("it to be gone", async || {
        site.turn(client).await;
        (code(client.backup_with_id(&made.id).await) == Some(ErrorCode::NotFound)).then_some(())
    })
    .await;
    let store = FindBackups { store: "s3://bucket".into() };
    let found: Vec<Backup> =
        site.result(client, client.find_backups(&store)).await.expect("a list");
    assert_eq!(found[0].id, "old-1");
    // Its instance is gone, so no archive tells of it.
    let check = site.result::<Check>(client, client.verify_backup("old-1")).await;
    assert_eq!(check.map(|check| check.outcome), Ok(CheckOutcome::Verified));
    let unknown = site.result::<Check>(client, client.verify_backup("old-2")).await;
    assert!(unknown.is_err_and(|why| why.contains("there is no backup")));
    site.trouble = Some("the bucket does not exist".into());
    let refused = site.result::<Vec<Backup>>(client, client.find_backups(&store)).await;
    assert!(refused.is_err_and(|why| why.contains("the bucket does not exist")));
    world.server.stop().await;
}

#[tokio::test]
async fn a_store_is_tested_when_it_is_chosen() {
    let (world, mut site) = running().await;
    let client = &world.client;
    let store = Some("s3://far".to_owned());
    let mut change = ChangeBackupPolicy { store, ..ChangeBackupPolicy::default() };
    site.trouble = Some("there is no such bucket".into());
    let refused = site.during(client, client.change_backup_policy(NAME, &change)).await;
    let why = refused.expect_err("refused").to_string();
    assert!(why.contains("host h") && why.contains("no such bucket"), "{why}");
    assert_eq!(client.backup_policy(NAME).await.expect("shown").store, "");
    change.force = true;
    assert_eq!(client.change_backup_policy(NAME, &change).await.expect("forced").store, "s3://far");

    site.trouble = None;
    let encrypt_key_file = Some("/key".to_owned());
    let change = ChangeBackupPolicy { encrypt_key_file, ..ChangeBackupPolicy::default() };
    let changed = site.during(client, client.change_backup_policy(NAME, &change)).await;
    assert_eq!(changed.expect("tested").store, "s3://far?encrypt-key-file=/key&key-id=01");
    world.server.stop().await;
}

#[tokio::test]
async fn draining_a_host_names_the_backups_that_only_it_has() {
    let (world, mut site) = running().await;
    let client = &world.client;
    let drain = api::ChangeHost { draining: Some(true) };
    let host = site.during(client, client.change_host("h", &drain)).await.expect("it drains");
    let warning = host.backups_warning.expect("a warning");
    // No archive reports this one: only the list of the store has it.
    assert!(warning.contains("old-1"), "{warning}");
    world.server.stop().await;
}

#[tokio::test]
async fn mistakes_are_told_before_anything_is_done() {
    let world = single().await;
    let client = &world.client;
    Host::new("h").exchange(client).await.expect("join");
    client.create_instance(&instance(NAME, 0, 7000)).await.expect("create");
    let schedule = |text: &str| ChangeBackupPolicy {
        schedule: Some(text.into()),
        ..ChangeBackupPolicy::default()
    };
    let changed = client.change_backup_policy(NAME, &schedule("0 */6 * * *")).await;
    let changed = changed.expect("a new schedule");
    assert_eq!(changed.schedule, "0 */6 * * *");
    assert_eq!(client.backup_policy(NAME).await.expect("shown"), changed);
    let refused = client.change_backup_policy(NAME, &schedule("0 25 * * *")).await;
    assert_eq!(code(refused), Some(ErrorCode::Invalid));
    assert_eq!(code(client.backup_policy("other").await), Some(ErrorCode::NotFound));

    let late = RestoreRequest {
        target: Target::At(now().plus_ms(3_600_000)),
        ..newest(Destination::InPlace)
    };
    assert_eq!(code(client.restore(NAME, &late).await), Some(ErrorCode::Invalid));
    let gone = client.restore("other", &newest(Destination::InPlace)).await;
    assert_eq!(code(gone), Some(ErrorCode::NotFound));
    assert_eq!(code(client.undo_restore(NAME).await), Some(ErrorCode::NotFound));
    assert_eq!(code(client.create_backup(NAME).await), Some(ErrorCode::NotEligible));
    let store = FindBackups { store: STORE.into() };
    let broken = TransferReport { error: Some("it has ended".into()), ..TransferReport::default() };
    client.tell_transfer("h", &broken).await.expect("heard");
    let idle = client.find_backups(&store).await;
    assert_eq!(code(idle), Some(ErrorCode::Conflict), "no worker runs");
    assert_eq!(code(client.job(1).await), Some(ErrorCode::NotFound));
    world.server.stop().await;
}

#[tokio::test]
async fn a_new_leader_lists_the_backups_that_the_former_leader_knew() {
    let (world, mut site) = running().await;
    let made = site.result::<Backup>(&world.client, world.client.create_backup(NAME)).await;
    let world = with_new_leader(world).await;
    let client = &world.client;
    let mut listed = std::pin::pin!(client.backups(None));
    let early = tokio::time::timeout(Duration::from_millis(200), &mut listed).await;
    early.expect_err("no worker has reported");
    let listed = site.during(client, listed).await.expect("a list");
    assert!(listed.iter().any(|backup| Ok(&backup.id) == made.as_ref().map(|made| &made.id)));
    world.server.stop().await;
}

#[tokio::test]
async fn a_job_waits_for_the_first_report_of_each_worker_that_it_needs() {
    for (store, needed_count) in [(STORE, 2), ("s3://bucket", 1)] {
        let world = single().await;
        let client = &world.client;
        let mut sites = ["a", "b"].map(|host| (Site::new(host), agent_client(&world.ports, host)));
        for (site, agent) in &mut sites {
            site.host.exchange(agent).await.expect("join");
        }
        let job = client.find_backups(&FindBackups { store: store.into() }).await.expect("a job");
        // The first worker has enough turns to end a job that does not wait for the second.
        for _ in 0..10 {
            let (site, agent) = &mut sites[0];
            site.turn(agent).await;
        }
        let result = eventually("the job to end", async || {
            for (site, agent) in &mut sites[..needed_count] {
                site.turn(agent).await;
            }
            client.job(job.id).await.expect("its status").result
        });
        let JobResult::Done(found) = result.await else { panic!("the job has failed") };
        let found: Vec<Backup> = serde_json::from_value(found).expect("a list");
        assert_eq!(found.len(), needed_count, "each store has one backup: {found:?}");
        world.server.stop().await;
    }
}

#[tokio::test]
async fn keys_that_do_not_fit_are_refused_before_any_is_written() {
    let (world, mut site) = running_with(&[("maxmemory", "4kb")]).await;
    let client = &world.client;
    let (used_bytes, max_bytes, added_bytes) = (3 << 10, 4 << 10, 2 << 10);
    let (shard, freed_bytes) = (ShardId(0), 0);
    site.memory =
        vec![ShardMemory { shard, used_bytes, max_bytes, added_bytes, freed_bytes, evicts: true }];
    let keys = KeysRequest { pattern: "cart:*".into(), ..KeysRequest::default() };
    let keys = newest(Destination::Keys(keys));
    for dry_run in [true, false] {
        let request = RestoreRequest { dry_run, ..keys.clone() };
        let why = site.result::<KeysOutcome>(client, client.restore(NAME, &request)).await;
        let why = why.expect_err("refused");
        assert!(why.contains("needs 2 KiB more and has 1 KiB free"), "{why}");
    }
    assert_eq!(site.writes_count, 0);
    let forced = RestoreRequest { force: true, ..keys };
    let done = site.result::<KeysOutcome>(client, client.restore(NAME, &forced)).await;
    assert_eq!(done.expect("restored").warnings.len(), 1);
    assert!(site.writes_count > 0);
    world.server.stop().await;
}

#[tokio::test]
async fn a_restore_in_place_that_does_not_fit_is_refused_unless_forced() {
    let (world, mut site) = running_with(&[("maxmemory", "20mb")]).await;
    let client = &world.client;
    site.params_then = Some(BTreeMap::new());
    let in_place = newest(Destination::InPlace);
    for dry_run in [true, false] {
        let request = RestoreRequest { dry_run, ..in_place.clone() };
        let why = site.result::<Restored>(client, client.restore(NAME, &request)).await;
        let why = why.expect_err("refused");
        assert!(why.contains("40 MiB and does not fit into maxmemory 20 MiB"), "{why}");
    }
    assert!(client.deleted().await.expect("a list").is_empty());
    let forced = RestoreRequest { force: true, ..in_place };
    site.result::<Restored>(client, client.restore(NAME, &forced)).await.expect("restored");
    world.server.stop().await;
}

#[tokio::test]
async fn an_instance_that_is_gone_comes_back_with_its_policy_and_its_allow_list() {
    let (world, mut site) = running().await;
    let client = &world.client;
    let keep = ChangeBackupPolicy { keep_seconds: Some(30 * 86_400), ..Default::default() };
    let policy = client.change_backup_policy(NAME, &keep).await.expect("a policy");
    let allow = ChangeAccess { allow: vec!["10.1.0.0/16".into()], ..ChangeAccess::default() };
    site.during(client, client.change_access(NAME, &allow)).await.expect("a list");
    site.turn(client).await;
    site.during(client, client.remove_instance(NAME)).await.expect("for good");
    eventually("the instance to be gone", async || {
        site.turn(client).await;
        client.status().await.expect("status").instances.is_empty().then_some(())
    })
    .await;
    let new = newest(Destination::New { name: "back".into(), endpoint: None, port: None });

    site.notes.other_clusters.insert(ClusterId(0xabc));
    let from_store = RestoreRequest { store: Some("shared:/backups".into()), ..new.clone() };
    let why = site.result::<Restored>(client, client.restore(NAME, &from_store)).await;
    let why = why.expect_err("another cluster has that name in the store");
    assert!(why.contains(&ClusterId(0xabc).to_string()), "{why}");

    site.notes = PlanNotes::default();
    let made = site.result::<Restored>(client, client.restore(NAME, &new)).await;
    assert_eq!(made.expect("restored").warnings, [""; 0]);
    assert_eq!(client.backup_policy("back").await.expect("a policy"), policy);
    assert_eq!(client.access("back").await.expect("a list").networks, allow.allow);
    world.server.stop().await;
}

#[tokio::test]
async fn an_instance_from_another_site_keeps_to_the_key_that_it_was_restored_with() {
    let (world, mut site) = running().await;
    let client = &world.client;
    let store = ChangeBackupPolicy { store: Some("shared:/old".into()), ..Default::default() };
    site.during(client, client.change_backup_policy(NAME, &store)).await.expect("a store");
    site.turn(client).await;
    site.notes.key_id = Some("01".into());
    let store = "shared:/new?encrypt-key-file=/key";
    let new = |name: &str| RestoreRequest {
        store: Some(store.into()),
        ..newest(Destination::New { name: name.into(), endpoint: None, port: None })
    };
    let foreign = RestoreRequest { cluster: Some(ClusterId(0xabc)), ..new("copy") };
    site.result::<Restored>(client, client.restore(NAME, &foreign)).await.expect("restored");
    let policy = client.backup_policy("copy").await.expect("a policy");
    assert_eq!(policy.store, format!("{store}&key-id=01"));
    let own = RestoreRequest { dry_run: true, ..new("other") };
    let told = site.result::<Restored>(client, client.restore(NAME, &own)).await.expect("a plan");
    assert!(told.warnings.concat().contains("went on in the store shared:/old"), "{told:?}");
    world.server.stop().await;
}

#[tokio::test]
async fn naming_the_key_again_notes_its_id() {
    let (world, mut site) = running().await;
    let client = &world.client;
    for (force, expect) in [(true, "=/key"), (false, "=/key&key-id=01")] {
        let encrypt_key_file = Some("/key".to_owned());
        let change = ChangeBackupPolicy { encrypt_key_file, force, ..Default::default() };
        let policy = site.during(client, client.change_backup_policy(NAME, &change)).await;
        assert!(policy.expect("a key").store.ends_with(expect), "{expect}");
    }
    world.server.stop().await;
}

#[tokio::test]
async fn only_deleted_instances_are_erased() {
    let (world, mut site) = running().await;
    let (client, request) = (&world.client, EraseRequest::default());
    let in_place = newest(Destination::InPlace);
    site.result::<Restored>(client, client.restore(NAME, &in_place)).await.expect("restored");
    let why = site.result::<Erased>(client, client.erase(NAME, &request)).await;
    assert!(
        why.as_ref().is_err_and(|why| why.contains("nothing of a deleted instance")),
        "{why:?}"
    );
    site.during(client, client.delete_instance(NAME)).await.expect("delete");
    let erased = site.result::<Erased>(client, client.erase(NAME, &request)).await;
    assert_eq!(erased.expect("erased").timelines, [0, 1].map(ShardId).into());
    assert!(client.deleted().await.expect("a list").is_empty());
    world.server.stop().await;
}

#[tokio::test]
async fn an_undo_under_a_lower_maxmemory_needs_force() {
    let (world, mut site) = running().await;
    let client = &world.client;
    let in_place = newest(Destination::InPlace);
    site.result::<Restored>(client, client.restore(NAME, &in_place)).await.expect("restored");
    let set = [("maxmemory".to_owned(), "20mb".to_owned())].into();
    let lower = api::ChangeInstance { set, ..Default::default() };
    site.during(client, client.change_instance(NAME, &lower)).await.expect("lowered");
    let why =
        site.result::<Restored>(client, client.undo_restore(NAME)).await.expect_err("refused");
    assert!(why.contains("40 MiB and does not fit into maxmemory 20 MiB"), "{why}");
    site.result::<Restored>(client, client.force_undo_restore(NAME)).await.expect("undone");
    world.server.stop().await;
}

#[tokio::test]
async fn an_import_and_a_lost_shard_need_room_on_the_disk() {
    const LACK: &str = "host h needs about 208 MiB of disk space and has 150 MiB free";
    let (world, mut site) = running().await;
    let client = &world.client;
    let samples = json!([{"subject": "host/h", "values": {"disk_bytes": 1 << 30, "disk_free_bytes": 150 << 20}}]);
    let report = json!({"cluster": site.host.report().cluster, "host": "h", "at_ms": now(), "samples": samples});
    let server = client.cluster().await.expect("the servers").members.remove(0).address;
    client
        .tell_metrics(&server, &serde_json::from_value(report).expect("a report"))
        .await
        .expect("heard");

    let lost = client.instance(NAME).await.expect("status").shards.remove(0);
    site.host.kill(lost.nodes[0].id);
    site.host.nodes.get_mut(&lost.nodes[0].id).expect("a node").lost_data = true;
    eventually("the advice", async || {
        site.turn(client).await;
        let problem = client.instance(NAME).await.expect("status").shards.remove(0).problem?;
        problem.contains("begins without its keys").then_some(())
    })
    .await;
    for (force, dry_run) in [(false, true), (false, false), (true, true)] {
        let request = api::RestoreShard { shard: lost.id, dry_run };
        let result =
            site.result::<Value>(client, client.restore_shard(NAME, force, &request)).await;
        assert!(result.is_ok() == force && format!("{result:?}").contains(LACK), "{result:?}");
    }

    let (user, password) = (String::new(), String::new());
    let source =
        api::Source { host: "old".into(), port: 6379, user, password, ending: api::Ending::No };
    let import = api::ImportRequest { instance: instance("new", 0, 7001), source };
    let why =
        site.during(client, client.import(false, 40 << 20, &import)).await.expect_err("refused");
    assert!(why.to_string().contains(LACK), "{why}");
    site.during(client, client.import(true, 40 << 20, &import)).await.expect("forced");
    world.server.stop().await;
}
