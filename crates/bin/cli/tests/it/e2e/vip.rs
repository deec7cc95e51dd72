//! One address for clients, in a network of hosts: whichever host has the master has the address.

use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use testkit::client::{Client, Response};
use testkit::history::clients::{Clients, Plan};
use testkit::history::judge::{Claim, judge};
use testkit::machines::{CLIENTS, Machines, NAMES};
use testkit::needs::needs;
use testkit::site::signal;

use super::POLLUX;

const PATIENCE: Duration = Duration::from_secs(60);
/// In the network of the machines, and no host's own.
const ADDRESS: &str = "10.77.0.100";
const OTHER: &str = "10.77.0.101";
const PORT: &str = "6402";

/// Hosts that have the address, all at one time: they are asked one after the other, and then again.
pub(super) fn holders(machines: &Machines, address: &str) -> Vec<usize> {
    let has_it =
        |host: &usize| machines.network.on(*host, || TcpListener::bind((address, 0)).is_ok());
    let found: Vec<usize> = (0..NAMES.len()).filter(has_it).collect();
    found.into_iter().filter(has_it).collect()
}

pub(super) fn refusal(machines: &Machines, args: &[&str]) -> String {
    let output = machines.pollux_on(0, args);
    assert!(!output.status.success(), "{args:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn an_address_goes_with_its_master_from_host_to_host() {
    let Some(mut machines) = needs("three hosts", Machines::found(POLLUX)) else { return };
    let create =
        |name, port, address| ["instance", "create", name, "--port", port, "--vip", address];
    let settings = ["--durability", "sync", "--set", "protected-mode=no"];
    machines.run(&[&create("cache", PORT, ADDRESS)[..], &settings].concat()).unwrap();
    let first = machines.wait_ready(PATIENCE).unwrap().remove(0);
    assert_eq!(holders(&machines, ADDRESS), [first.host]);
    let endpoint = format!("{ADDRESS}:{PORT}");
    assert_eq!(machines.status().unwrap()["instances"][0]["endpoint"], endpoint.as_str());

    for (address, why) in [
        ("10.78.0.1", "it is in no network of the host"),
        ("10.77.0.2", "it is an own address of the host"),
        (ADDRESS, "belongs to instance cache"),
        ("fd00::1", "only addresses of IPv4"),
    ] {
        let said = refusal(&machines, &create("other", "6403", address));
        assert!(said.contains(why), "{address}: {said}");
    }

    let plan = Plan {
        prefix: "key".to_owned(),
        instance: "cache".to_owned(),
        addresses: vec![endpoint],
        sentinels: machines.sentinels(),
        door: machines.network.door(CLIENTS),
        seed: 1,
        begin: Instant::now(),
    };
    let clients = Clients::start(&plan, 4);
    let write = |machines: &mut Machines| {
        let wanted = clients.good_writes() + 50;
        let is_there = |machines: &Machines| {
            let holders = holders(machines, ADDRESS);
            assert!(holders.len() <= 1, "hosts {holders:?} have the address");
            (clients.good_writes() >= wanted).then_some(())
        };
        machines.wait("good writes", PATIENCE, is_there).unwrap();
    };
    write(&mut machines);
    // The next agent finds the address that this one leaves behind.
    let agents = machines.pids_of(first.host, "agent");
    assert!(!agents.is_empty());
    agents.into_iter().for_each(|pid| signal(pid, Signal::KILL));
    write(&mut machines);
    let first = machines.wait_ready(PATIENCE).unwrap().remove(0);
    assert_eq!(holders(&machines, ADDRESS), [first.host]);

    machines.run(&["instance", "failover", "cache"]).unwrap();
    write(&mut machines);
    let second = machines.wait_ready(PATIENCE).unwrap().remove(0);
    assert_ne!(second.host, first.host);
    assert_eq!(holders(&machines, ADDRESS), [second.host]);

    // Nobody is left there to take the address away, and the neighbours know the way to it.
    machines.lose_power(second.host);
    write(&mut machines);
    let third = machines.wait_ready(PATIENCE).unwrap().remove(0);
    assert_ne!(third.host, second.host);
    assert_eq!(holders(&machines, ADDRESS), [third.host]);
    let seen = clients.finish(PATIENCE);
    judge(&seen, Claim::OneCopy).unwrap();

    let take = |what: &str| {
        let words = ["addr", what, &format!("{OTHER}/24"), "dev", "eth0"];
        let output = machines.network.on(CLIENTS, || Command::new("ip").args(words).output());
        assert!(output.unwrap().status.success(), "{what}");
    };
    take("add");
    let set = ["instance", "set", "cache", "--vip", OTHER];
    let said = refusal(&machines, &set);
    assert!(said.contains("another machine has this address"), "{said}");
    let kept = &machines.status().unwrap()["instances"][0]["endpoint"];
    assert_eq!(*kept, format!("{ADDRESS}:{PORT}").as_str());
    assert_eq!(holders(&machines, ADDRESS), [third.host]);
    take("del");
    machines.run(&set).unwrap();
    let last = machines.wait_ready(PATIENCE).unwrap().remove(0);
    assert_eq!(holders(&machines, OTHER), [last.host]);
    assert_eq!(holders(&machines, ADDRESS), [0; 0]);
}

#[test]
fn an_address_stays_with_one_host_whose_proxy_serves() {
    let Some(mut machines) = needs("three hosts", Machines::found(POLLUX)) else { return };
    let create = format!(
        "instance create shop --edition cluster --shards 1 --proxies 3 --port {PORT} --vip {ADDRESS} --set protected-mode=no"
    );
    machines.run(&create.split(' ').collect::<Vec<_>>()).unwrap();
    let serving_host = |machines: &mut Machines| {
        let write = || {
            Client::connect_within(&format!("{ADDRESS}:{PORT}"), Duration::from_secs(3))?
                .call(&[b"INCR", b"n"])
        };
        let holder = |machines: &Machines| {
            let reply = machines.network.on(CLIENTS, write);
            let holders = holders(machines, ADDRESS);
            assert!(holders.len() <= 1, "hosts {holders:?} have the address");
            holders.first().copied().filter(|_| matches!(reply, Ok(Response::Integer(_))))
        };
        machines.wait("a write at the address", PATIENCE, holder).unwrap()
    };
    machines.wait_ready(PATIENCE).unwrap();
    let first = serving_host(&mut machines);
    machines.signal_all(first, Signal::STOP);
    let begun = Instant::now();
    let second = serving_host(&mut machines);
    println!("writes went on after {} ms", begun.elapsed().as_millis());
    assert_ne!(second, first);
    machines.signal_all(first, Signal::CONT);
    machines.wait_ready(PATIENCE).unwrap();
    assert_eq!(serving_host(&mut machines), second, "the address does not move back");

    machines.run(&["instance", "set", "shop", "--vip", OTHER]).unwrap();
    assert_eq!(holders(&machines, OTHER).len(), 1);
    let is_gone = |machines: &Machines| holders(machines, ADDRESS).is_empty().then_some(());
    machines.wait("the end of the former address", PATIENCE, is_gone).unwrap();
}
