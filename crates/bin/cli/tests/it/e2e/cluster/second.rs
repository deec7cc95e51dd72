//! A second instance beside the first: created with a password, given users, scaled, and deleted.

use testkit::client::Client;
use testkit::client::Response::{Error, Integer, Null, Simple};
use testkit::cluster::{Instance, list};
use testkit::site::Site;
use testkit::wait::eventually;

use super::{Check, POLLUX, error, expect, ok, text};

pub(super) const CHECKS: &[Check] = &[an_instance_with_a_password_beside_the_first];

fn an_instance_with_a_password_beside_the_first(first: &Instance<'_>) {
    let site = first.site;
    // The port after that of the first instance, as people choose it.
    let port = Site::new(POLLUX).port();
    let shape = "--edition cluster --shards 2 --proxies 2 --replicas 0";
    site.run_line(&format!("instance create shop --port {port} {shape} --set requirepass=sesame"));
    let shop = Instance::ready(site, "shop");
    assert!(shop.endpoint.ends_with(&format!(":{port}")), "{}", shop.endpoint);

    the_password_holds_everywhere(&shop);
    a_user_holds_everywhere(&shop);
    proxies_and_replicas_come_and_go(&shop);

    site.run_line("instance delete shop --yes");
    eventually("the instance to go", || {
        let status = site.status()?;
        list(&status["instances"]).iter().all(|instance| instance["name"] != "shop").then_some(())
    });
    eventually("its port to be closed", || Client::connect(&shop.endpoint).err());
    assert_eq!(first.client().say("PING"), Simple("PONG".to_owned()));
}

/// A connection to each proxy, and one to each node with the number of its shard.
fn all_places(instance: &Instance<'_>) -> Vec<(Client, Option<usize>)> {
    let proxies = instance.proxies().into_iter().map(|proxy| (instance.client_at(proxy), None));
    let masters = instance.masters().into_iter().enumerate();
    let nodes = masters.map(|(shard, node)| (Client::connect(&node).unwrap(), Some(shard)));
    proxies.chain(nodes).collect()
}

fn the_password_holds_everywhere(shop: &Instance<'_>) {
    for (mut client, shard) in all_places(shop) {
        let key = shop.key(shard.unwrap_or(0), "locked");
        let dialogue = [
            ("GET @", error("NOAUTH")),
            ("AUTH open", error("WRONGPASS")),
            ("GET @", error("NOAUTH")),
            ("AUTH sesame", ok()),
            ("GET @", Null),
        ];
        expect(&mut client, &key, &dialogue);
    }
}

fn a_user_holds_everywhere(shop: &Instance<'_>) {
    let mut admin = shop.client();
    assert_eq!(admin.say("AUTH sesame"), ok());
    assert_eq!(admin.say("ACL SETUSER alice on >a ~open:* +@read +acl|whoami"), ok());
    let mut places = all_places(shop);
    for (client, shard) in &mut places {
        eventually("alice at each place", || (client.say("AUTH alice a") == ok()).then_some(()));
        let shards = shard.map_or(0..2, |shard| shard..shard + 1);
        for shard in shards {
            let (open, closed) = (shop.key(shard, "open"), shop.key(shard, "closed"));
            expect(client, &open, &[("GET @", Null), ("SET @ x", error("NOPERM"))]);
            expect(client, &closed, &[("GET @", error("NOPERM")), ("ACL WHOAMI", text("alice"))]);
        }
    }
    assert_eq!(admin.say("ACL DELUSER alice"), Integer(1));
    for (client, shard) in &mut places {
        let key = shop.key(shard.unwrap_or(0), "open");
        // Her connection is closed, or gets errors only.
        eventually("the end of alice", || {
            let reply = client.call(&[b"GET", key.as_bytes()]);
            matches!(reply, Err(_) | Ok(Error(_))).then_some(())
        });
    }
}

fn proxies_and_replicas_come_and_go(shop: &Instance<'_>) {
    let mut client = shop.client();
    assert_eq!(client.say("AUTH sesame"), ok());
    assert_eq!(client.say(&format!("SET {} kept", shop.key(1, "kept"))), ok());
    let wait_proxies = |count: usize| {
        shop.wait("so many proxies", |status| list(&status["proxies"]).len() == count);
        assert_eq!(shop.proxies().len(), count);
    };
    shop.site.run_line("instance scale shop --proxies 3");
    wait_proxies(3);
    shop.site.run_line("instance scale shop --replicas 1");
    shop.wait("a replica in each shard", |status| {
        list(&status["shards"]).iter().all(|shard| list(&shard["nodes"]).len() == 2)
    });
    shop.wait_ready();
    shop.site.run_line("instance scale shop --proxies 1");
    wait_proxies(1);
    let mut client = shop.client();
    let dialogue = [("AUTH sesame", ok()), ("GET @", text("kept"))];
    expect(&mut client, &shop.key(1, "kept"), &dialogue);
}
