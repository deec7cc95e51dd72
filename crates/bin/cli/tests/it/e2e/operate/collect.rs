//! Agents bring the figures of their hosts to every config server.

use rustix::process::Signal;
use serde_json::Value;
use testkit::client::Client;
use testkit::cluster;
use testkit::site::Site;
use testkit::wait::eventually;

use crate::POLLUX;

/// A second in which nothing was written says nothing: so there is always something.
fn write(client: &mut Client) {
    for number in 0..100 {
        client.say(&format!("SET key{number} value"));
    }
}

fn figure(latest: &Value, subject: &str, name: &str) -> f64 {
    latest["subjects"][subject][name].as_f64().unwrap_or(0.0)
}

#[test]
fn nodes_proxies_and_hosts_have_figures() {
    let site = cluster::running(POLLUX, &["--shards", "1", "--proxies", "1"]);
    let mut client = site.client();
    eventually("figures of all processes and of the host", || {
        write(&mut client);
        let latest = site.get("/v1/metrics/latest")?;
        let is_there = |(subject, name): &(&str, &str)| figure(&latest, subject, name) > 0.0;
        let wanted = [
            ("proxy-1", "commands_write"),
            ("proxy-1", "memory_resident_bytes"),
            ("node-1", "ops"),
            ("node-2", "ops"),
            ("node-2", "cpu_us"),
            ("node-2", "open_files"),
            ("host/local", "host_cpus"),
            ("host/local", "host_cpu_us"),
        ];
        wanted.iter().all(is_there).then_some(())
    });

    // Nobody has given this host a control group.
    let listed = site.pollux(&["host", "list", "--json"]);
    let hosts: Value = serde_json::from_slice(&listed.stdout).unwrap();
    let status = site.status().unwrap();
    for host in [&hosts[0], &status["hosts"][0]] {
        let isolation = host["isolation"].as_str().unwrap();
        assert_eq!(isolation, "off: the agent has no control group of its own");
    }
}

#[test]
fn config_servers_that_hang_keep_no_other_from_hearing() {
    let site = Site::running(POLLUX, &["--config-servers", "3"]);
    site.wait_ready();
    let mut client = site.client();
    let servers = site.pids_of("config");
    assert_eq!(servers.len(), 3);
    servers[..2].iter().for_each(|pid| site.signal(*pid, Signal::STOP));
    // Whoever answers now has heard it from the agent itself.
    eventually("what is written now", || {
        write(&mut client);
        let latest = site.get("/v1/metrics/latest")?;
        let nodes = ["node-1", "node-2"].iter();
        let written: f64 = nodes.map(|node| figure(&latest, node, "commands_write")).sum();
        (written > 0.0).then_some(())
    });
}
