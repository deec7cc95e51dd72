//! An instance that has a specification stays within its limits, and people can change both.

use testkit::client::Client;
use testkit::client::Response::{Bulk, Error, Simple};
use testkit::site::Site;
use testkit::wait::eventually;

use super::POLLUX;

/// Room for the agent, the replica and those who look at the node.
const CONNECTIONS: usize = 20;

/// A client that is refused hears an error, or that the connection is closed.
fn is_served(client: &mut Client) -> bool {
    matches!(client.call(&[b"PING"]), Ok(Simple(_)))
}

#[test]
fn an_instance_stays_within_the_limits_of_its_specification() {
    let site = Site::running(POLLUX, &[]);
    assert!(site.run_line("spec list").contains("cluster-64g-8"));
    let set = format!("spec set tiny --memory 64mb --connections {CONNECTIONS}");
    assert!(site.run_line(&set).contains("tiny"));
    site.run_line("instance set default --spec tiny");
    assert!(site.run_line("instance show default").contains("specification tiny: 64 MiB of data"));

    let mut client = site.client();
    let maxmemory = client.say("CONFIG GET maxmemory");
    assert_eq!(maxmemory.get("maxmemory"), Some(&Bulk(b"67108864".to_vec())));
    let refused = client.say("CONFIG SET maxmemory 1gb");
    assert!(matches!(&refused, Error(why) if why.contains("specification tiny")), "{refused:?}");
    let connect = |_| Client::connect(&site.endpoint()).expect("a connection");
    let mut clients: Vec<Client> = (0..=CONNECTIONS).map(connect).collect();
    let served = clients.iter_mut().map(is_served).filter(|is_served| *is_served).count();
    assert!((1..CONNECTIONS).contains(&served), "{served} of {} are served", clients.len());
    drop(clients);

    site.run_line("instance set default --spec none");
    eventually("more clients", || {
        let mut clients: Vec<Client> = (0..=CONNECTIONS).map(connect).collect();
        clients.iter_mut().all(is_served).then_some(())
    });
}

#[test]
fn a_specification_that_uneven_data_does_not_fit_fails() {
    let site = Site::running(POLLUX, &["--edition", "cluster", "--shards", "1", "--proxies", "1"]);
    site.run_line("spec set split --memory 48mb --shards 2 --proxies 1");
    let fails = |line: &str, expect: &str| {
        let output = site.pollux(&line.split(' ').collect::<Vec<_>>());
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(expect),
            "{output:?}"
        );
    };
    let mut client = site.client();
    for key in 0..25 {
        client.say(&format!("SET {{b}}:{key} {}", "x".repeat(1 << 20)));
    }
    fails("instance set default --spec split --dry-run", "spread unevenly");
    // Among many small keys the check overlooks the large values. The scaling notices them.
    let small: Vec<String> = (0..2_000).map(|key| format!("{key} x")).collect();
    client.say(&format!("MSET {}", small.join(" ")));
    let said = site.run_line("instance set default --spec split");
    let wait = said.split('`').find_map(|part| part.strip_prefix("pollux ")).expect("a command");
    fails(wait, "is given up");
}
