//! What is set at the endpoint belongs to the instance: its other nodes have it, now and later.

use testkit::client::Client;
use testkit::site::{Site, replica};
use testkit::wait::eventually;
use wire::resp::response::Response;

use super::POLLUX;

fn say(client: &mut Client, words: &str) -> String {
    let words: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
    match client.call(&words).unwrap() {
        Response::Simple(text) | Response::Error(text) => text,
        other => format!("{other:?}"),
    }
}

#[test]
fn settings_made_at_the_endpoint_hold_on_replicas_and_after_a_failover() {
    let site = Site::running(POLLUX, &["--set", "maxmemory=1gb"]);
    let before = site.wait_ready();
    let mut client = site.client();
    assert_eq!(say(&mut client, "ACL SETUSER alice on >a ~* +@all"), "OK");
    assert_eq!(say(&mut client, "CONFIG SET requirepass s3cret"), "OK");
    let readable = replica(&before)["readable"].as_str().unwrap().to_owned();
    let is_closed = |address: &str| {
        let mut client = Client::connect(address).unwrap();
        assert!(say(&mut client, "GET k").starts_with("NOAUTH"));
        assert_eq!(say(&mut client, "AUTH alice a"), "OK");
        assert!(say(&mut client, "CONFIG GET maxmemory").contains("49, 48, 55"), "1073741824");
    };
    is_closed(&readable);
    site.run(&["instance", "failover", "default"]);
    site.wait_shard("the old master follows", |shard| {
        shard["master"] == replica(&before)["id"] && replica(shard)["readable"].is_string()
    });
    is_closed(&site.endpoint());
    let shown = site.pollux(&["instance", "show", "default"]);
    let shown = String::from_utf8_lossy(&shown.stdout).into_owned();
    assert!(shown.contains("requirepass") && !shown.contains("s3cret"), "{shown}");
}

#[test]
fn advice_names_commands_that_work_and_ends_when_they_are_followed() {
    let site = Site::running(POLLUX, &[]);
    let mut client = site.client();
    let members: String = (0..200).flat_map(|n| [" m".to_owned(), n.to_string()]).collect();
    (0..20).for_each(|n| _ = say(&mut client, &format!("SADD set:{n}{members}")));
    site.run(&["instance", "set", "default", "timeout=600"]);
    let mut suggestions = || {
        say(&mut client, "INCR writes");
        let output = site.pollux(&["instance", "advise", "default", "--json"]);
        let advice: api::Advice = serde_json::from_slice(&output.stdout).unwrap();
        advice.unmeasured.is_empty().then_some(advice.suggestions)
    };
    let found = eventually("both suggestions", || suggestions().filter(|all| all.len() >= 2));
    assert_eq!(found.iter().map(|it| &*it.topic).collect::<Vec<_>>(), ["durability", "encoding"]);
    for suggestion in found {
        site.run(&suggestion.command.split(' ').skip(1).collect::<Vec<_>>());
    }
    assert_eq!(eventually("new measurements", suggestions), []);
}
