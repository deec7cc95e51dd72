//! Backups: made when the log has digests, tested by them, exported, deleted.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use api::{
    Backup, BackupCut, BackupOrder, Check, CheckOutcome, Exported, JobWork, Origin, ProbeStep,
    RecoveryPlan, Target, TransferTask, Usage,
};
use base::{ShardId, SlotSet, UnixMs};
use image::FileLoader;
use store::{Graveyard, Rng, Store as Data, digest};
use testkit::wait::until;
use transfer::Archiver;
use wire::effect::{Effect, Expiry};

use crate::node::{CLUSTER, Moment, Node, job, rebuild, seed};

const ID: &str = "2026-11-21T03.00";

/// A node, the archive of it in `dir`, and what the data was when it was backed up.
fn backed_up(dir: &Path) -> (Node, PathBuf, Moment) {
    let store = dir.join("backups");
    let mut node = Node::begin(dir, 0, 3);
    node.write(100);
    node.checkpoint(None);
    let mut archiver = node.archiver(&store);
    node.write(100);
    node.settle(&mut archiver);
    // These are older than the order.
    node.digest();
    node.clock += 60_000;
    order(&node, &mut archiver);
    node.settle(&mut archiver);
    assert!(archiver.state().backups.is_empty());
    let moment = node.digest();
    wait_for_backup(&node, &mut archiver);
    assert_eq!(archiver.unchecked(), [ID]);
    (node, store, moment)
}

fn wait_for_backup(node: &Node, archiver: &mut Archiver) {
    until("the backup is there", || {
        archiver.look(UnixMs(node.clock));
        !archiver.state().backups.is_empty()
    });
}

fn order(node: &Node, archiver: &mut Archiver) {
    let order = BackupOrder {
        id: ID.to_owned(),
        since_ms: UnixMs(node.clock),
        verify_order: 1,
        cut: BackupCut::Without,
    };
    archiver.obey(node.archive(Some(order)).order);
}

fn task<T: serde::de::DeserializeOwned>(store: &Path, task: TransferTask) -> Result<T, String> {
    let answer = job(store, JobWork::Task(task))?;
    Ok(serde_json::from_value(answer).unwrap())
}

/// What comes of testing the backup.
fn check(store: &Path) -> Check {
    task(store, TransferTask::Verify { store: String::new(), id: ID.to_owned() }).unwrap()
}

fn list(store: &Path) -> Vec<Backup> {
    task(store, TransferTask::List { store: String::new() }).unwrap()
}

/// The files that the manifest names, with their paths.
fn files(store: &Path) -> Vec<PathBuf> {
    let shard = store.join(format!("{CLUSTER}/shard-0/shard-0"));
    let manifest = fs::read(shard.join(format!("backup/{ID}.json"))).unwrap();
    let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
    let files = manifest["files"].as_array().unwrap().iter();
    files.map(|file| shard.join(file["name"].as_str().unwrap())).collect()
}

#[test]
fn a_backup_is_the_data_whose_digests_are_in_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let (_, store, moment) = backed_up(dir.path());
    let found = list(&store);
    assert_eq!((found.len(), found[0].position, &found[0].check), (1, moment.position, &None));
    let work = JobWork::Check {
        store: String::new(),
        timeline: ShardId(0),
        shard: ShardId(0),
        id: ID.to_owned(),
    };
    let tested: Check = serde_json::from_value(job(&store, work).unwrap()).unwrap();
    assert_eq!((tested.outcome, &tested.why), (CheckOutcome::Verified, &None));
    assert_eq!(list(&store)[0].check, Some(tested));

    let source = Origin { instance: "shop".to_owned(), ..Origin::default() };
    let target = Target::Backup(ID.to_owned());
    let plan = TransferTask::Plan { store: String::new(), source, target };
    let plan: RecoveryPlan = task(&store, plan).unwrap();
    let (end, data) =
        rebuild(&store, seed(0, plan.shards[0].end), &dir.path().join("new")).unwrap();
    assert_eq!((end, digest::of_store(&data)), (moment.position, moment.digest));
}

#[test]
fn a_clock_that_was_set_holds_up_no_backup() {
    const DAY_MS: u64 = 86_400_000;
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), 0, 3);
    node.write(100);
    node.checkpoint(None);
    let mut archiver = node.archiver(&dir.path().join("backups"));
    node.settle(&mut archiver);
    // The system's clock is a day ahead of the shard's from now on. The order comes before the node has written that down.
    let since_ms = UnixMs(node.clock + DAY_MS);
    let order =
        BackupOrder { id: ID.to_owned(), since_ms, verify_order: 1, cut: BackupCut::Without };
    archiver.obey(node.archive(Some(order)).order);
    archiver.look(since_ms);
    binlog::keep_lead(&node.log_dir(), -DAY_MS.cast_signed()).unwrap();
    node.digest();
    until("the backup is there", || {
        archiver.look(UnixMs(node.clock + DAY_MS));
        !archiver.state().backups.is_empty()
    });
    assert_eq!(archiver.unchecked(), [ID]);
}

#[test]
fn each_damage_is_found_and_named() {
    let dir = tempfile::tempdir().unwrap();
    let (_, store, _) = backed_up(dir.path());
    let files = files(&store);
    assert!(files.len() > 1 && files[0].extension().unwrap() == "rdb", "{files:?}");
    for file in files {
        let whole = fs::read(&file).unwrap();
        let mut flipped = whole.clone();
        flipped[whole.len() / 2] ^= 1;
        for damaged in [Some(&flipped[..]), Some(&whole[..whole.len() - 1]), None] {
            match damaged {
                Some(damaged) => fs::write(&file, damaged).unwrap(),
                None => fs::remove_file(&file).unwrap(),
            }
            let Check { outcome, why, .. } = check(&store);
            let name = file.file_name().unwrap().to_str().unwrap();
            assert_eq!(outcome, CheckOutcome::Damaged);
            assert!(why.as_ref().is_some_and(|why| why.contains(name)), "{name}: {why:?}");
        }
        fs::write(&file, whole).unwrap();
    }
    assert_eq!(check(&store).outcome, CheckOutcome::Verified);
}

#[test]
fn a_new_backup_does_not_inherit_a_damaged_file() {
    for is_image in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (mut node, store, _) = backed_up(dir.path());
        let files = files(&store);
        let file = &files[usize::from(!is_image)];
        let mut bytes = fs::read(file).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(file, bytes).unwrap();
        assert_eq!(check(&store).outcome, CheckOutcome::Damaged);
        let mut archiver = node.archiver(&store);
        node.settle(&mut archiver);
        // As the message advises: delete the backup, and make another one.
        let backups = file.parent().unwrap().with_file_name("backup");
        fs::remove_dir_all(backups).unwrap();
        archiver.list_again();
        node.settle(&mut archiver);
        order(&node, &mut archiver);
        node.digest();
        wait_for_backup(&node, &mut archiver);
        assert_eq!(check(&store).outcome, CheckOutcome::Verified, "{}", file.display());
    }
}

/// To a host whose clock is ahead the order seems old, and so old digests seem new enough.
#[test]
fn digests_of_an_earlier_order_make_no_backup() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), 0, 3);
    let mut archiver = node.archiver(&dir.path().join("backups"));
    node.write(20);
    node.digest();
    node.write(20);
    let (id, cut) = (ID.to_owned(), BackupCut::Without);
    let order = BackupOrder { id, since_ms: UnixMs(0), verify_order: 2, cut };
    archiver.obey(node.archive(Some(order)).order);
    let moment = node.digest_for(2);
    wait_for_backup(&node, &mut archiver);
    assert_eq!(archiver.state().backups[0].position, moment.position);
}

/// The archiver is new, as after a failover: it has not seen the other shards go.
#[test]
fn the_last_shard_of_a_scaling_waits_for_digests_of_all_slots() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), 0, 3);
    let mut archiver = node.archiver(&dir.path().join("backups"));
    node.say(&Effect::Owns { version: 1, slots: b"0-8191" });
    node.write(20);
    order(&node, &mut archiver);
    node.digest();
    node.say(&Effect::Owns { version: 2, slots: b"0-16383" });
    until("new digests are asked for", || {
        archiver.look(UnixMs(node.clock));
        assert!(archiver.state().backups.is_empty(), "a backup with half of the slots");
        archiver.state().cut_offer.is_some_and(|offer| offer.needs_digests)
    });
}

fn load(file: &Path) -> Data {
    let mut data = Data::new(16, Graveyard::immediate(), Rng::new(1));
    let mut loader = FileLoader::open(file).unwrap();
    while loader.step(&mut data).unwrap().is_none() {}
    data
}

fn export_to(file: &Path) -> TransferTask {
    let (store, id, file) = (String::new(), ID.to_owned(), file.display().to_string());
    TransferTask::Export { store, id, shard: None, file }
}

#[test]
fn an_export_has_the_slots_of_its_shard_alone() {
    let dir = tempfile::tempdir().unwrap();
    let (store, file) = (dir.path().join("backups"), dir.path().join("dump.rdb"));
    let mut node = Node::begin(dir.path(), 0, 12);
    node.instance.shards = [0, 1].map(ShardId).into();
    let mut archiver = node.archiver(&store);
    node.write(100);
    // The others were copied here, and are still with the other shard.
    node.say(&Effect::Owns { version: 1, slots: b"0-8191" });
    node.write(100);
    order(&node, &mut archiver);
    node.digest();
    wait_for_backup(&node, &mut archiver);
    let refusal = task::<Exported>(&store, export_to(&file)).unwrap_err();
    assert!(refusal.contains("lacks 8192 of 16384 slots") && !file.exists(), "{refusal}");
    let (id, shard, path) = (ID.to_owned(), Some(ShardId(0)), file.display().to_string());
    let of_shard = TransferTask::Export { store: String::new(), id, shard, file: path };
    let exported: Exported = task(&store, of_shard).unwrap();
    let (own, data): (SlotSet, Data) = ("0-8191".parse().unwrap(), load(&file));
    let is_own = |db: u16| data.db(db).len() == data.db(db).len_in(&own);
    assert!(exported.keys > 0 && (0..16).all(is_own));
}

#[test]
fn a_backup_is_exported_once_and_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let (_, store, moment) = backed_up(dir.path());
    let file = dir.path().join("dump.rdb");
    let export = || export_to(&file);
    let exported: Exported = task(&store, export()).unwrap();
    let data = load(&file);
    assert_eq!(digest::of_store(&data), moment.digest);
    let bytes = file.metadata().unwrap().len();
    assert_eq!((exported.keys, exported.bytes), (data.len() as u64, bytes));
    let again = task::<Exported>(&store, export()).unwrap_err();
    assert!(again.contains("is there already"), "{again}");

    let delete = || TransferTask::Delete { store: String::new(), id: ID.to_owned() };
    task::<()>(&store, delete()).unwrap();
    assert!(list(&store).is_empty());
    assert!(task::<()>(&store, delete()).unwrap_err().contains("has no backup"));
}

/// A backup of 8 MiB that compress very well: more than waits for the writer of an export.
fn large_backup(dir: &Path) -> PathBuf {
    let (store, mut node) = (dir.join("backups"), Node::begin(dir, 0, 3));
    let mut archiver = node.archiver(&store);
    let value = vec![7; 1 << 20];
    for key in 0..8 {
        node.say(&Effect::SetString { key: &[key], value: &value, expiry: Expiry::Clear });
    }
    order(&node, &mut archiver);
    node.digest();
    wait_for_backup(&node, &mut archiver);
    store
}

#[test]
fn the_data_of_a_restore_is_measured_whatever_its_files_take() {
    let dir = tempfile::tempdir().unwrap();
    let store = large_backup(dir.path());
    let source = Origin { instance: "shop".to_owned(), ..Origin::default() };
    let target = Target::Backup(ID.to_owned());
    let plan: RecoveryPlan =
        task(&store, TransferTask::Plan { store: String::new(), source, target }).unwrap();
    assert!(plan.notes.estimated_bytes[&ShardId(0)] >= plan.bytes);
    let measure = TransferTask::Measure { store: String::new(), plan: Box::new(plan), shift_ms: 0 };
    let usage = task::<BTreeMap<ShardId, Usage>>(&store, measure).unwrap()[&ShardId(0)];
    assert!(usage.keys == 8 && (8 << 20..12 << 20).contains(&usage.data_bytes), "{usage:?}");
}

#[test]
fn only_a_host_with_the_same_store_sees_the_probe() {
    let dir = tempfile::tempdir().unwrap();
    let probe = |mounted: &str, step| {
        let store = format!("shared:{}", dir.path().join(mounted).display());
        task::<bool>(dir.path(), TransferTask::ProbeShared { store, token: 7, step }).unwrap()
    };
    probe("share", ProbeStep::Write);
    assert!(probe("share", ProbeStep::Read) && !probe("empty", ProbeStep::Read));
    probe("share", ProbeStep::Remove);
    assert!(!probe("share", ProbeStep::Read));
}

#[test]
fn an_export_that_cannot_write_fails_with_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let store = large_backup(dir.path());
    let why = task::<Exported>(&store, export_to(&dir.path().join("none/dump.rdb"))).unwrap_err();
    assert!(why.contains("No such file or directory"), "{why}");
}
