//! A process fails in the middle of a move of slots. The storm's script `moves` tries each process at each stage.

use testkit::cluster::running;
use testkit::dataset::Dataset;
use testkit::moves::{Blow, Case, Part, Stage, scale, wait_spread};
use testkit::workload::{Workload, look};

use super::POLLUX;

#[test]
fn a_master_that_dies_while_it_gives_slots_away_loses_nothing() {
    let site = running(POLLUX, &["--shards", "2", "--proxies", "1"]);
    site.run_line("instance set default --durability sync");
    let dataset = Dataset { keys: 50_000, fields: 0 };
    dataset.fill(&mut site.client());

    let workload = Workload::start(&site.endpoint(), "moved", 1);
    workload.go_on();
    // Commands on the slots are held there: neither shard serves them when it dies.
    let case = Case { stage: Stage::Fenced, part: Part::GivingMaster, blow: Blow::Killed };
    let outcome = scale(&site, "default", 3, case);
    workload.go_on();

    let held = look(&mut site.client(), dataset, &[workload.stop()]);
    assert!(held.is_clean(), "{outcome:?} {held:?}\n{}", site.everything_printed());
    wait_spread(&site, "default");
}
