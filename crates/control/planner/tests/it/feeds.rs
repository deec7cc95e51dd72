//! Change feeds beside scalings, restores and new instances. `exclusions.rs` has the other pairs of features.

use std::collections::{BTreeMap, BTreeSet};

use api::{Ending, RecoveryPlan};
use base::{ClusterId, Epoch, ShardId, Tick, UnixMs};
use planner::backups::model::BackupChange;
use planner::instances::feeds::restore_warning;
use planner::observed::Observed;
use planner::reconcile::decide;
use planner::resharding::model::SlotChange;
use planner::resharding::routes::routes;
use planner::restore::file::{self, FileLoad};
use planner::restore::lost;
use planner::restore::model::ShardChange;
use planner::restore::recovery::{self, Joined, Wish};
use planner::state::{Command, Proposal, State};
use planner::status::status;
use serde_json::json;

use crate::backups::{discard, halves, restoration, undelete};
use crate::sharded::world;
use crate::state::{apply, create};
use crate::ways_out::{ReportEdit, Shop, check};

const FEEDS: &str = "all=* users@5=user:*,admin:*";
const RESTARTED: &str = "all@900=* users@900=user:*,admin:*";

fn set(state: &State, params: &[(&str, &str)]) -> Command {
    Command::ChangeSettings {
        name: "shop".into(),
        version: state.instances["shop"].settings.version,
        params: params.iter().map(|&(name, value)| (name.into(), Some(value.into()))).collect(),
        users: BTreeMap::new(),
        what: String::new(),
        by: String::new(),
    }
}

fn set_shards(shards: u16) -> Command {
    let (name, hash_seeds, (silent, taken)) = ("shop".into(), vec![7; 4], Default::default());
    Command::ChangeSlots(SlotChange::SetShards { name, shards, hash_seeds, silent, taken })
}

/// `shop` has three shards, and two feeds.
fn with_feeds() -> State {
    let mut state = world();
    let command = set(&state, &[("feeds", FEEDS)]);
    apply(&mut state, command).expect("feeds");
    state
}

fn refusal(state: &State, command: Command) -> String {
    apply(&mut state.clone(), command).expect_err("refused").to_string()
}

/// Applies the command at 900 ms. Returns the feeds of `shop`, whose settings must have a new version.
fn feeds_after(state: &mut State, command: impl Into<Command>) -> &str {
    let before = with_feeds().instances["shop"].settings.version;
    state.apply(&Proposal { at: UnixMs(900), command: command.into() }).expect("applied");
    assert!(state.instances["shop"].settings.version > before);
    &state.instances["shop"].params["feeds"]
}

/// Scales to two shards, as far as the third shard has no slots.
fn empty_third_shard(shop: &mut Shop) {
    shop.apply(set_shards(2));
    for (to, slots) in [(0, "10923-13652"), (1, "13653-16383")] {
        let (from, to, slots) = (ShardId(2), ShardId(to), slots.parse().expect("slots"));
        let (from_epoch, to_epoch, to_version) =
            (Epoch(1), Epoch(1), shop.state.shards[&to].set_version);
        let mut change = |change| {
            shop.apply(Command::ChangeSlots(change));
            (shop.state.moves_made, shop.state.revision)
        };
        let (id, _) = change(SlotChange::BeginMove { from, from_epoch, to, to_epoch, slots });
        let (_, fence) = change(SlotChange::FenceMove { id, fenced: true });
        change(SlotChange::CommitMove { id, fence, from_epoch, to_epoch, to_version });
    }
}

/// Time passes, and the scaling takes its next steps.
fn scale_on(shop: &mut Shop, ms: u64) {
    shop.pass(ms);
    let mut plan = decide(&shop.state, &shop.observed, shop.now);
    plan.retain(|it| matches!(it, Command::ChangeSlots(_) | Command::NoteLogEnd { .. }));
    plan.into_iter().for_each(|command| shop.apply(command));
}

#[test]
fn feeds_keep_an_empty_shard_until_they_can_do_without_its_log() {
    let former = |shop: &Shop| routes(&shop.state, "a")["shop"].former.clone();
    for (window_seconds, waits_for) in
        [(3600, "the archive of shard-2"), (0, "the readers of shard-2")]
    {
        let mut shop = Shop::new(&[("feeds", "all=*")]);
        shop.state.backups.get_or_default("shop".to_owned()).policy.window_seconds = window_seconds;
        empty_third_shard(&mut shop);
        let since = shop.state.instances["shop"].former_shards[&ShardId(2)].since;
        let report = |routes: u64, reader: u64| -> ReportEdit {
            let end = json!({"routes": routes, "last_change": 50, "position": "1-9"});
            Box::new(move |_, state| {
                state["feed_log"] = json!({"end": end, "oldest_reader": reader})
            })
        };
        for (routes, expect) in [(since - 1, None), (since, Some(50))] {
            shop.told = report(routes, 49);
            scale_on(&mut shop, 5_000);
            assert_eq!((former(&shop)[0].last_change, former(&shop)[0].is_gone), (expect, false));
        }
        scale_on(&mut shop, 5_000);
        let shown = status(&shop.state, &shop.observed, shop.now);
        check(&shown.instances[0].scaling.as_ref().expect("a scaling").waits.join(" "), waits_for);
        shop.told = report(since, 50);
        scale_on(&mut shop, 5_000);
        assert_eq!(former(&shop)[0].is_gone, window_seconds == 0);
        scale_on(&mut shop, 600_000);
        assert!(former(&shop)[0].is_gone && former(&shop)[0].master.is_none());
    }
}

#[test]
fn one_command_cannot_begin_a_feed_together_with_a_feature_that_excludes_it() {
    let (state, both) = (world(), [("feeds", FEEDS), ("persistence", "none")]);
    assert!(refusal(&state, set(&state, &both)).contains("log on disk"));
    let with = |own: &[(&str, &str)]| {
        let mut command = create("new", 1, "host:7000");
        let Command::CreateInstance { params, .. } = &mut command else { unreachable!() };
        params.extend(own.iter().map(|&(name, value)| (name.into(), value.into())));
        command
    };
    assert!(refusal(&state, with(&both)).contains("log on disk"));
    let (instance, source) = (Box::new(with(&both[..1])), crate::cutover::source(Ending::No));
    assert!(
        refusal(&state, Command::CreateFrom { instance, source }).contains("after the cutover")
    );
    apply(&mut world(), with(&both[..1])).expect("a new instance with feeds");
}

#[test]
fn a_restore_in_place_has_new_shards_and_lets_the_feeds_begin_again() {
    assert_eq!(restore_warning(&world(), "shop"), None);
    let mut state = with_feeds();
    let warning = restore_warning(&state, "shop").expect("a warning");
    assert!(
        warning.contains("(all, users)") && warning.contains("copy the data again"),
        "{warning}"
    );
    let former = state.instances["shop"].shards.clone();
    let restore = restoration("shop.restored", halves(), Some("shop"));
    apply(&mut state, restore.into()).expect("a restore");
    let exchange = BackupChange::Exchange { name: "shop.restored".into() };
    assert_eq!(feeds_after(&mut state, exchange), RESTARTED);
    assert!(state.instances["shop"].shards.iter().all(|shard| !former.contains(shard)));
}

#[test]
fn feeds_begin_again_after_an_undelete_and_after_the_loss_of_a_shard() {
    let mut state = with_feeds();
    let number = discard(&mut state, "shop");
    assert_eq!(feeds_after(&mut state, undelete(number, "shop", 7001, &[])), RESTARTED);

    let (mut state, observed) = (with_feeds(), Observed::new(Tick(0)));
    let (shard, why) = (&state.shards[&ShardId(2)], (None, String::new()));
    let mut replace = lost::replacement(&state, &observed, shard, why, BTreeSet::new(), Tick(0));
    if let Command::ChangeShards(ShardChange::Replace(wanted)) = &mut replace {
        wanted.avoided.clear();
    }
    assert_eq!(feeds_after(&mut state, replace), RESTARTED);
}

#[test]
fn an_instance_that_loads_restored_data_has_no_feeds() {
    let mut state = with_feeds();
    let instance = state.description_of(&state.instances["shop"]).expect("a description");
    assert_eq!(instance.params["feeds"], FEEDS);
    let (at_ms, notes, none) = (UnixMs(1), Default::default(), BTreeSet::new());
    let plan = RecoveryPlan { cluster: None, instance, shards: Vec::new(), at_ms, bytes: 0, notes };
    let wish = Wish {
        name: "copy",
        endpoint: "host:7000",
        replaces: None,
        store: "",
        cluster: ClusterId(1),
        shift_ms: 0,
        silent: &none,
        taken: &BTreeSet::new(),
    };
    let copy = recovery::restoration(&state, &Joined { plan, hosts: BTreeMap::new() }, wish);
    let Command::CreateInstance { params, .. } = copy.instance else { unreachable!() };
    assert_eq!(params.get("feeds"), None);

    let load = FileLoad { endpoint: "host:7777".into(), ..FileLoad::default() };
    for command in file::commands(&state, &state.instances["shop"], load).expect("commands") {
        apply(&mut state, command).expect("a feed does not exclude the load of a file");
    }
    assert!(state.instances["shop.restored"].feeds().is_empty());
}
