//! When a lease that was granted by anybody is certainly over.

use base::{Epoch, ShardId, Tick};
use planner::mastership::seen::Leases;

#[test]
fn a_new_leader_waits_a_whole_lease() {
    let mut leases = Leases::new(Tick(0).plus_ms(10_000));
    let shard = ShardId(0);
    assert!(!leases.have_ended(shard, 3000, Tick(0).plus_ms(13_099)));
    assert!(leases.have_ended(shard, 3000, Tick(0).plus_ms(13_100)));
    leases.note(shard, Epoch(4), Tick(0).plus_ms(12_000));
    assert!(!leases.have_ended(shard, 3000, Tick(0).plus_ms(15_099)));
    assert!(leases.have_ended(shard, 3000, Tick(0).plus_ms(15_100)));
    assert!(leases.have_ended(ShardId(1), 3000, Tick(0).plus_ms(13_100)), "each for itself");
}
