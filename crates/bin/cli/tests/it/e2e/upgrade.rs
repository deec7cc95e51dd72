//! `pollux upgrade` with real processes. Most builds are scripts that start the program, because the program is large.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::cluster::{Instance, list};
use testkit::dataset::Dataset;
use testkit::hosts::Hosts;
use testkit::oracle::{Oracle, judge};
use testkit::site::{Site, is_in_sync, pid};
use testkit::wait::{eventually, until};

use super::POLLUX;
use super::load;

struct Builds(tempfile::TempDir);

impl Builds {
    /// The installed program has no symbols, because each service copies and hashes that file.
    fn new() -> Builds {
        let builds = Builds(tempfile::tempdir().expect("a directory"));
        let stripped = Command::new("strip").args([POLLUX, "-o", &builds.path("pollux")]).status();
        assert!(stripped.expect("strip is part of binutils").success());
        builds
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().expect("UTF-8").to_owned()
    }

    /// A build in which this role ends at once. The build takes two parts to transfer.
    fn broken_for(&self, role: &str) -> String {
        let padding = "#".repeat(api::PROGRAM_PART_BYTES);
        let text =
            format!("#!/bin/sh\n[ $1 = {role} ] && exit 9\nexec '{POLLUX}' \"$@\"\n{padding}");
        fs::write(self.path(role), text).expect("a file");
        self.path(role)
    }

    /// Replaces the installed program with a longer file, as a package does.
    fn install_newer(&self) {
        fs::copy(self.path("pollux"), self.path("new")).expect("a copy");
        let file = File::options().append(true).open(self.path("new"));
        file.and_then(|mut file| file.write_all(b"newer")).expect("a longer file");
        fs::rename(self.path("new"), self.path("pollux")).expect("a replacement");
    }
}

fn status(site: &Site) -> Value {
    eventually("the reports of all services", || {
        let output = site.pollux(&["upgrade", "status", "--json"]);
        let status: Value = serde_json::from_slice(&output.stdout).ok()?;
        list(&status["services"]).iter().all(|it| it["report"].is_object()).then_some(status)
    })
}

#[track_caller]
fn assert_fails(site: &Site, args: &[&str], reason: &str) {
    let output = site.pollux(args);
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && text.contains(reason),
        "{text}{}",
        site.everything_printed()
    );
}

/// How many config servers, agents, nodes and proxies run this build.
fn running(site: &Site, build: &str) -> usize {
    let sha256 = File::open(build).and_then(programs::sha256_of).expect("a file");
    let (upgrade, all) = (status(site), site.status().expect("a status"));
    let processes = list(&all["instances"]).iter().flat_map(|instance| {
        let nodes = list(&instance["shards"]).iter().flat_map(|shard| list(&shard["nodes"]));
        nodes.chain(list(&instance["proxies"]))
    });
    let services = list(&upgrade["services"]).iter();
    services.filter(|service| service["report"]["running"] == sha256.as_str()).count()
        + processes.filter(|it| programs::program_of(pid(it)).as_ref() == Some(&sha256)).count()
}

/// Three config servers, three agents, six nodes and two proxies.
fn three_hosts(program: &str) -> Hosts {
    let mut hosts = Hosts::found(program, &[]);
    hosts.first.wait_ready();
    hosts.join("b", &[]);
    hosts.join("c", &[]);
    hosts.join_config_server_at("config-b", 2);
    hosts.join_config_server_at("config-c", 3);
    let site = &hosts.first;
    until("six services", || list(&status(site)["services"]).len() == 6);
    site.wait_shard("nodes on two hosts", |shard| {
        is_in_sync(shard) && matches!(list(&shard["nodes"]), [a, b] if a["host"] != b["host"])
    });
    site.run_line("instance create shop --edition cluster --shards 2 --proxies 2 --port 7100");
    Instance::ready(site, "shop");
    hosts
}

/// The gate has the test of one host below, and `production`, which upgrades three hosts.
#[test]
fn journey_three_hosts_go_there_and_back_under_load() {
    let builds = Builds::new();
    let hosts = three_hosts(&builds.path("pollux"));
    let site = &hosts.first;
    let oracles = [("default", site.port()), ("shop", 7100)].map(|(name, port)| {
        let addresses = [1, 2, 3].map(|host| format!("{}:{port}", hosts.address(host)));
        (name, Oracle::start_anywhere(&addresses, 1))
    });
    let go_on = || oracles.iter().for_each(|(_, oracle)| oracle.wait_for(100));
    go_on();
    // None of these clients connects again. Two are at the only proxy of their hosts, and the third is relayed.
    let counters = [1, 2, 3].map(|host| {
        let address = format!("{}:7100", hosts.address(host));
        let client = eventually("an open port", || Client::connect(&address).ok());
        load::count(client, &[format!("counter{host}")], Duration::from_millis(20))
    });

    let newer = builds.broken_for("nothing");
    site.run(&["upgrade", "--to", &newer]);
    assert_eq!(running(site, &newer), 14);
    assert_fails(site, &["upgrade", "--to", &newer], "is not finished");
    go_on();
    site.run(&["upgrade", "back"]);
    assert_eq!(running(site, &newer), 0);

    let broken = builds.broken_for("node");
    assert_fails(site, &["upgrade", "--to", &broken], "ended with code 9");
    assert_eq!(running(site, &builds.path("pollux")), 14);
    go_on();
    counters.into_iter().for_each(|check| check());

    for (name, oracle) in oracles {
        println!(
            "{name}: {} writes, longest gap {:?}",
            oracle.acknowledged(),
            oracle.take_longest_gap()
        );
        let (accounts, instance) = (oracle.stop(), site.instance(name).expect("an instance"));
        let endpoint = instance["endpoint"].as_str().expect("an endpoint");
        let verdict = judge(&mut Client::connect(endpoint).expect("a client"), &accounts);
        assert!(verdict.is_clean(), "{name}: {verdict:?}\n{}", hosts.everything_printed());
        let error = accounts.iter().find_map(|account| account.last_refusal.as_ref());
        assert!(name == "default" || error.is_none(), "{error:?}\n{}", hosts.everything_printed());
    }
}

#[test]
fn journey_caches_without_a_disk_keep_their_data_there_and_back() {
    const DATA: Dataset = Dataset { keys: 5_000, fields: 100 };
    let builds = Builds::new();
    let mut hosts = Hosts::found(&builds.path("pollux"), &["--no-disk"]);
    hosts.first.wait_ready();
    hosts.join("b", &[]);
    let site = &hosts.first;
    site.wait_shard("nodes on two hosts", |shard| {
        is_in_sync(shard) && matches!(list(&shard["nodes"]), [a, b] if a["host"] != b["host"])
    });
    site.run_line("instance create lone --port 7100 --no-disk --edition single");
    site.run_line(
        "instance create split --port 7101 --no-disk --replicas 0 --edition cluster --shards 2",
    );
    Instance::ready(site, "split");
    let client = |name: &str| {
        eventually("a master", || {
            let mut client = Client::connect(site.instance(name)?["endpoint"].as_str()?).ok()?;
            matches!(client.call(&[b"DEL", b"none"]), Ok(Response::Integer(0))).then_some(client)
        })
    };
    let names = ["default", "lone", "split"];
    for mut client in names.map(client) {
        DATA.fill(&mut client);
        client.say("FT.CREATE words PREFIX 1 page: SCHEMA text TEXT");
        // The two keys are in different shards.
        for command in ["MULTI", "HSET page:{a} text red", "HSET page:{b} text red", "EXEC"] {
            client.say(command);
        }
    }
    let check = || {
        for (name, mut client) in names.into_iter().zip(names.map(client)) {
            assert_eq!(DATA.missing(&mut client), 0, "{name}\n{}", hosts.everything_printed());
            let both = Response::Array(vec![Response::Integer(2)]);
            until("the index", || client.say("FT.SEARCH words red LIMIT 0 0") == both);
        }
    };
    let newer = builds.broken_for("nothing");
    site.run(&["upgrade", "--to", &newer]);
    check();
    site.run(&["upgrade", "back"]);
    check();
    assert_eq!(running(site, &newer), 0);
    let lone = || site.instance("lone").expect("an instance");
    until("no spare node", || list(&lone()["shards"][0]["nodes"]).len() == 1);
}

#[test]
fn one_host_falls_back_keeps_its_program_and_takes_an_installed_program() {
    let builds = Builds::new();
    let mut site = Site::running(&builds.path("pollux"), &[]);
    let [foreign, broken, newer] = ["version", "config", "nothing"].map(|it| builds.broken_for(it));
    assert_fails(&site, &["upgrade", "--to", &foreign], "does not answer `version --json`");
    assert_fails(&site, &["upgrade", "--to", &broken], "ended 3 times, with code 9");

    site.run(&["upgrade", "--to", &newer, "--finish-after", "1s"]);
    until("the end of the trial", || status(&site)["stage"].is_null());
    assert_fails(&site, &["upgrade", "back"], "no upgrade is open");
    assert!(site.stop().success());
    until("the end of all processes", || site.pids().is_empty());
    site.set_variable("POLLUX_INSTALLED_ONLY", "yes");
    site.up(&[]);
    site.wait_ready();
    assert_eq!(running(&site, &newer), 4);
    assert_fails(&site, &["upgrade", "--to", &broken], "accepts only installed programs");

    builds.install_newer();
    until("a waiting program", || site.run(&["status"]).contains("is installed on all hosts"));
    site.run(&["upgrade", "window", "never"]);
    site.run(&["upgrade", "window", "* * * * *"]);
    let begun =
        eventually("an upgrade", || Some(status(&site)).filter(|it| !it["stage"].is_null()));
    site.run(&["operation", "wait", &begun["operation"].to_string()]);
    site.run(&["upgrade", "finish"]);
    assert_eq!(running(&site, &builds.path("pollux")), 4);
    let stored = || fs::read_dir(site.data().join("programs/agent")).expect("a store").count();
    until("one program beside the record", || stored() == 2);
}
