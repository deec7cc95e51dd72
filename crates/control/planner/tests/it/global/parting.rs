//! Regions that leave or are removed, and come back.

use api::{HealthConditions, JoinGlobal, OldKeys};
use protocol::global::{Origin, WriteMode};

use super::fleet::Fleet;
use super::{mode, next_origin, wait_a_week};

fn remove_second(fleet: &mut Fleet) {
    let (command, _) =
        fleet.clusters[0].region().expect("global").remove("region-2").expect("removed");
    fleet.clusters[0].commit(command);
    fleet.run(5);
    fleet.cuts.clear();
    fleet.settle();
}

#[test]
fn a_shard_that_still_counts_a_removed_member_retires_it() {
    let mut fleet = Fleet::joined(2);
    let stamps = fleet.clusters[0].stamps.clone();
    fleet.isolate(1);
    remove_second(&mut fleet);
    // As 0.4.0 leaves a shard: the order no longer names the member.
    assert_eq!(fleet.clusters[0].order().expect("an order").node.peers, []);
    fleet.clusters[0].stamps = stamps;
    fleet.run(3);
    assert_eq!(fleet.clusters[0].counted_peers(), 0);
    assert_eq!(fleet.clusters[0].order().expect("an order").node.peers, [], "no receipt is kept");
}

#[test]
fn a_removed_region_refuses_writes_until_it_has_the_present_data_or_leaves() {
    for (was_shut_out, joins) in [(false, true), (true, true), (false, false)] {
        let mut fleet = Fleet::joined(2);
        fleet.isolate(1);
        if was_shut_out {
            wait_a_week(&mut fleet);
        }
        remove_second(&mut fleet);
        let removed = &mut fleet.clusters[1];
        removed.has_keys = true;
        assert_eq!((mode(removed), removed.counted_peers()), (WriteMode::ReadOnly, 0));
        let health = removed.status().health("region-2", HealthConditions::default());
        assert_eq!(health.problems, ["region region-2 was removed, and has old data"]);
        if !joins {
            removed.commit(removed.region().expect("global").leave(false).0);
            assert_eq!(removed.order(), None);
            continue;
        }
        fleet.join(1, 0, JoinGlobal::default()).expect("accepted");
        assert_eq!(mode(&fleet.clusters[1]), WriteMode::ReadOnly);
        assert_eq!(next_origin(&mut fleet, 1), Origin::Replace);
        assert_eq!(mode(&fleet.clusters[1]), WriteMode::ReadOnly);
        fleet.settle();
        assert_eq!(mode(&fleet.clusters[1]), WriteMode::Writable);
    }
}

#[test]
fn a_region_that_has_left_joins_again_without_an_option() {
    let mut fleet = Fleet::joined(2);
    let second = &mut fleet.clusters[1];
    second.has_keys = true;
    second.commit(second.global().expect("global").depart());
    fleet.settle();
    fleet.join(1, 0, JoinGlobal::default()).expect("accepted");
    assert_eq!(next_origin(&mut fleet, 1), Origin::Join);
}

#[test]
fn the_data_of_a_removed_region_joins_only_on_request() {
    for (choice, origin) in [(OldKeys::Replace, Origin::Replace), (OldKeys::Share, Origin::Join)] {
        let mut fleet = Fleet::joined(2);
        fleet.isolate(1);
        remove_second(&mut fleet);
        let second = &mut fleet.clusters[1];
        second.has_keys = true;
        second.commit(second.region().expect("global").leave(false).0);
        fleet.settle();
        let renamed = JoinGlobal { region: Some("west".into()), ..JoinGlobal::default() };
        let refusal = fleet.join(1, 0, renamed.clone()).expect_err("refused");
        assert!(refusal.message.contains("old data of the removed region region-2"), "{refusal}");
        fleet.join(1, 0, JoinGlobal { old_keys: Some(choice), ..renamed }).expect("accepted");
        assert_eq!(next_origin(&mut fleet, 1), origin);
        fleet.settle();
    }
}
