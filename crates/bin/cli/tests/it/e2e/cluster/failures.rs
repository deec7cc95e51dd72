//! Masters, proxies, and then everything are stopped under load. Each shard has its own writers: they show which clients
//! notice.

use std::path::Path;

use rustix::process::Signal;
use serde_json::Value;
use testkit::client::Client;
use testkit::cluster::{Instance, list, running};
use testkit::oracle::{Account, Oracle, Work, judge};
use testkit::site::{Site, master, pid};
use testkit::wait::eventually;

use super::{POLLUX, expect, ok, text};

/// Two clients of each shard: one adds to a list, one counts.
struct Writers(Vec<Oracle>);

impl Writers {
    fn start(instance: &Instance<'_>, phase: &str) -> Writers {
        let endpoint = [instance.endpoint.clone()];
        let lists = instance.keys(&format!("{phase}:list"));
        let counters = instance.keys(&format!("{phase}:counter"));
        let tasks = lists.into_iter().zip(counters);
        let tasks = tasks.map(|(list, count)| vec![(list, Work::Append), (count, Work::Count)]);
        let writers = Writers(tasks.map(|tasks| Oracle::start_tasks(&endpoint, tasks)).collect());
        writers.go_on();
        writers
    }

    /// Returns when the clients of every shard have written more.
    fn go_on(&self) {
        self.0.iter().for_each(|shard| shard.wait_for(200));
    }

    /// What the writers of each shard know.
    fn stop(self) -> Vec<Vec<Account>> {
        self.0.into_iter().map(Oracle::stop).collect()
    }
}

#[test]
fn failures_lose_no_write_and_do_not_reach_other_shards() {
    let mut site = running(POLLUX, &["--shards", "3", "--proxies", "2"]);
    site.run(&["instance", "set", "default", "--durability", "sync"]);

    let instance = Instance::ready(&site, "default");
    let mut accounts = a_killed_master_costs_no_connection(&instance);
    accounts.extend(a_stopped_master_delays_no_other_shard(&instance));
    accounts.extend(a_killed_proxy_costs_one_reconnect(&instance));

    accounts.extend(restart(&mut site, "ended", |site| assert!(site.stop().success())));
    accounts.extend(restart(&mut site, "cut", Site::kill_all));
    let verdict = judge(&mut Instance::ready(&site, "default").client(), &accounts);
    assert!(verdict.is_clean(), "{verdict:?}\n{}", site.everything_printed());
}

/// Nobody has lost a connection or was refused. Only clients of shard `concerned` may have heard that an outcome is open.
fn check(instance: &Instance<'_>, accounts: Vec<Vec<Account>>, concerned: usize) -> Vec<Account> {
    for (shard, accounts) in accounts.iter().enumerate() {
        for account in accounts {
            let open = account.unknown.len();
            let seen = (account.disconnected, account.refused, open);
            let allowed = (0, 0, if shard == concerned { open } else { 0 });
            let (error, site) = (&account.last_refusal, instance.site);
            assert_eq!(seen, allowed, "shard {shard}: {error:?}\n{}", site.everything_printed());
        }
    }
    accounts.into_iter().flatten().collect()
}

/// Runs `act` on the process of a shard's master, and waits until another node is master.
pub(super) fn replace_master(instance: &Instance<'_>, shard: usize, act: impl FnOnce(u32)) {
    let before = instance.wait_ready();
    let old = master(&before["shards"][shard]);
    act(pid(old));
    instance.wait("a new master", |status| {
        let master = &status["shards"][shard]["master"];
        master.is_string() && *master != old["id"]
    });
}

fn a_killed_master_costs_no_connection(instance: &Instance<'_>) -> Vec<Account> {
    const SHARD: usize = 1;
    let key = instance.key(SHARD, "kept");
    let mut idle = instance.client();
    expect(&mut idle, &key, &[("SET @ x", ok())]);
    let writers = Writers::start(instance, "killed");
    replace_master(instance, SHARD, |pid| instance.site.signal(pid, Signal::KILL));
    writers.go_on();
    expect(&mut idle, &key, &[("GET @", text("x"))]);
    check(instance, writers.stop(), SHARD)
}

fn a_stopped_master_delays_no_other_shard(instance: &Instance<'_>) -> Vec<Account> {
    const SHARD: usize = 2;
    let writers = Writers::start(instance, "stopped");
    replace_master(instance, SHARD, |pid| {
        instance.site.signal(pid, Signal::STOP);
        let before = writers.0[SHARD].acknowledged();
        for shard in (0..writers.0.len()).filter(|shard| *shard != SHARD) {
            writers.0[shard].wait_for(100);
        }
        // Some replies may have been on their way.
        let answered = writers.0[SHARD].acknowledged() - before;
        assert!(answered < 10, "the others have waited for the stopped master");
    });
    writers.go_on();
    check(instance, writers.stop(), SHARD)
}

fn a_killed_proxy_costs_one_reconnect(instance: &Instance<'_>) -> Vec<Account> {
    let proxies = instance.proxies();
    let (mut cut, mut other) = (instance.client_at(proxies[0]), instance.client_at(proxies[1]));
    let key = instance.key(0, "proxy");
    expect(&mut cut, &key, &[("SET @ x", ok())]);
    let writers = Writers::start(instance, "proxy");
    instance.site.signal(proxies[0], Signal::KILL);
    eventually("the end of the connection", || cut.call(&[b"PING"]).err());
    // A dying process loses its command line first. Its listener may take connections after that.
    let process = format!("/proc/{}", proxies[0]);
    eventually("the end of the process", || (!Path::new(&process).exists()).then_some(()));
    let mut again = Client::connect(&instance.endpoint).expect("the other proxy");
    expect(&mut again, &key, &[("GET @", text("x"))]);
    expect(&mut other, &key, &[("GET @", text("x"))]);
    writers.go_on();
    instance.wait("two proxies again", |status| {
        let is_new = |proxy: &Value| proxy["pid"].as_u64() != Some(u64::from(proxies[0]));
        let serves = |proxy: &Value| proxy["state"] == "serving" && is_new(proxy);
        list(&status["proxies"]).iter().filter(|proxy| serves(proxy)).count() == 2
    });
    writers.stop().concat()
}

/// Ends everything while clients write, and starts it again.
fn restart(site: &mut Site, phase: &str, end: impl FnOnce(&mut Site)) -> Vec<Account> {
    let writers = Writers::start(&Instance::ready(site, "default"), phase);
    end(site);
    let accounts = writers.stop().concat();
    site.up(&[]);
    accounts
}
