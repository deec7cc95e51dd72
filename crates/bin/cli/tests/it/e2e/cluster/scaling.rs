//! Other numbers of shards and another edition, while clients of many kinds write.

mod autoscaling;
mod handover;

use testkit::cluster::running;
use testkit::dataset::Dataset;
use testkit::site::Site;
use testkit::workload::{Seen, Workload, look};

use super::POLLUX;

/// Carries out the commands one after the other; clients write before, meanwhile and afterwards.
fn under_load(site: &Site, name: &str, commands: &[&str]) -> Seen {
    let workload = Workload::start(&site.endpoint(), name, 1);
    workload.go_on();
    for command in commands {
        site.run_line(command);
        workload.go_on();
    }
    let seen = workload.stop();
    assert!(seen.error_count() == 0, "{:?}\n{}", seen.errors(), site.everything_printed());
    seen
}

#[test]
fn scaling_and_another_edition_lose_and_double_nothing() {
    let site = running(POLLUX, &["--shards", "3", "--proxies", "2"]);
    let dataset = Dataset { keys: 2_000, fields: 2_000 };
    dataset.fill(&mut site.client());

    let sizes = [4, 2, 1].map(|shards| format!("instance scale default --shards {shards}"));
    let scaled = under_load(&site, "scaled", &sizes.each_ref().map(String::as_str));
    assert_eq!(scaled.disconnected(), 0, "{}", site.everything_printed());

    let editions = ["standard", "cluster"];
    let editions = editions.map(|edition| format!("instance set default --edition {edition}"));
    let converted = under_load(&site, "converted", &editions.each_ref().map(String::as_str));
    let listed = site.pollux(&["operation", "list", "--json"]).stdout;
    let listed: serde_json::Value = serde_json::from_slice(&listed).expect("JSON");
    assert!(listed[0]["kind"] == "edition" && listed[0]["by"] != "", "{listed}");

    let held = look(&mut site.client(), dataset, &[scaled, converted]);
    assert!(held.is_clean(), "{held:?}\n{}", site.everything_printed());
}
