//! All commands that write, transactions and scripts among them, over links that are cut at any byte: the same data
//! at rest, and no full synchronization.

use testkit::differential::Script;
use testkit::random::Random;

use crate::shard::{Node, call, free_endpoint, text};
use testkit::fault_relay::{Fate, FaultRelay};
use testkit::wait::until;

/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;
/// Every run of the tests; `CUTS_SEEDS` names more of them.
const SEEDS: u64 = 4;
const STEPS: usize = 1500;
const STEPS_PER_CUT: usize = 300;
/// Bytes of the master up to a cut, at most; so many steps write more.
const CUT_BYTES_MAX: u64 = 5_000;

/// A chain of promotions: after each script the replica becomes the master, and the other one follows.
#[test]
fn links_that_are_cut_at_any_byte_lose_nothing() {
    let seeds = std::env::var("CUTS_SEEDS").map_or(SEEDS, |text| text.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let debug = [("enable-debug-command", "yes")];
    let nodes = [1, 2].map(|number| Node::start_with(dir.path(), number, &debug));
    let mut agents = [nodes[0].agent(), nodes[1].agent()];
    let mut client = agents[0].make_master(1, free_endpoint(), LONG_MS);
    let mut cuts = 0;
    for seed in 1..=seeds {
        let (old, new) = (((seed - 1) % 2) as usize, (seed % 2) as usize);
        let relay = FaultRelay::start(nodes[old].address);
        let mut random = Random::new(seed);
        let (number, address) = (nodes[old].number, relay.address);
        agents[new].order(&format!("ROLE REPLICA {seed} node-{number} {address}"));
        let mut script = Script::generate(seed, STEPS);
        let steps = std::mem::take(&mut script.steps);
        for piece in steps.chunks(STEPS_PER_CUT) {
            // Before: the next link may be there, and cut, at once.
            let met = relay.met();
            // Now, and the link behind it wherever it is by then.
            relay.cut_now_and_next(Fate::Cut(random.next_u64() % CUT_BYTES_MAX + 1));
            script.steps = piece.to_vec();
            script.write_to(&mut client).unwrap();
            // The replica dials when it likes; nothing is faster than that, and a script would be over before.
            until("another link", || relay.met() > met);
        }
        cuts += relay.met();
        relay.relent();
        relay.cut_now();
        let at = agents[old].state().opid;
        let state = agents[new].until_at(at);
        assert!(state.full_syncs.is_empty(), "{:?}", state.full_syncs);
        let mut old_client = client;
        client = agents[new].make_master(seed + 1, free_endpoint(), LONG_MS);
        // What is due goes when somebody comes by, on either side by itself now.
        let mut digests =
            || [&mut old_client, &mut client].map(|client| text(&call(client, "DEBUG DIGEST")));
        let is_equal = |[one, other]: [String; 2]| one == other && one != "0".repeat(40);
        assert!((0..100_000).any(|_| is_equal(digests())), "seed {seed}: {:?}", digests());
    }
    assert!(
        cuts >= seeds * 5,
        "{cuts} cuts at a byte, besides those in between, in {seeds} scripts"
    );
}
