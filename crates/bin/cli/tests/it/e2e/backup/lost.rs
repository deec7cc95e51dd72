//! The only node of a shard loses its files.

use std::fs;

use rustix::process::Signal;
use testkit::differential::contents;
use testkit::site::{Site, master, pid, signal};

use super::{Own, connect, fill, ok, wait, wait_archived};

pub(super) fn the_command_in_the_status_restores_a_lost_shard(site: &Site) {
    let stock = Own::create(site, "stock", "single");
    let mut client = stock.client();
    fill(&mut client);
    let before = contents(&mut client).unwrap();
    wait_archived(site, "stock");
    let shard = || Some(site.instance("stock")?["shards"][0].clone());
    let node = master(&wait("the shard", shard)).clone();
    let dir = site.data().join("nodes").join(node["id"].as_str().unwrap());
    fs::rename(dir.join("binlog"), site.data().join("lost-binlog")).unwrap();
    signal(pid(&node), Signal::KILL);

    let command = wait("the advice", || {
        let problem = shard()?["problem"].as_str()?.to_owned();
        let mut commands = problem.split('`').filter_map(|part| part.strip_prefix("pollux "));
        let command = commands.find(|command| command.starts_with("restore "))?;
        problem.contains("no node has usable data").then(|| command.to_owned())
    });
    site.run(&command.split(' ').collect::<Vec<&str>>());
    let mut client = connect(site, &stock.address);
    assert_eq!(contents(&mut client).unwrap(), before);
    assert_eq!(client.say("SET after 1"), ok());
}
