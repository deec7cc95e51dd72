//! An instance whose masters are too many to answer within the short hold of a cut.

use std::time::Duration;

use testkit::client::Client;
use testkit::cluster::{Instance, running};
use testkit::wait::until;

use crate::e2e::{POLLUX, load};

#[test]
fn journey_a_hundred_shards_draw_cuts_while_a_client_writes() {
    let site = running(POLLUX, &["--shards", "100", "--replicas", "0", "--proxies", "1"]);
    let instance = Instance::ready(&site, "default");
    let counting =
        load::count(instance.client(), &instance.keys("count"), Duration::from_millis(5));
    // The first shard has only the marks of complete cuts.
    let mut first = Client::connect(&instance.masters()[0]).expect("the first master");
    let mut newest_cut =
        || first.info_field::<u64>("everything", "pollux_newest_cut").expect("INFO");
    for _ in 0..3 {
        let known = newest_cut();
        until("the next cut", || newest_cut() > known);
    }
    counting();
}
