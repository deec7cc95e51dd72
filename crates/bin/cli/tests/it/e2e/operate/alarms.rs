//! Alarms by real faults: the right one is raised, says why, reaches a webhook, and is over when all is well again.

use rustix::process::Signal;
use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::site::{Site, master, pid, replica};
use testkit::wait::eventually;
use testkit::webhook::Webhook;

use super::super::POLLUX;

/// The raised alarm of this rule.
fn raised(site: &Site, rule: &str) -> Option<Value> {
    let alarms = site.get("/v1/alarms")?;
    alarms["raised"].as_array()?.iter().find(|alarm| alarm["rule"] == rule).cloned()
}

/// Waits for the alarm, while `provoke` goes on, and for the message about it.
fn wait_alarm(site: &Site, hook: &Webhook, rule: &str, mut provoke: impl FnMut()) -> String {
    let alarm = eventually(rule, || {
        provoke();
        raised(site, rule)
    });
    eventually("the message about it", || hook.told("raised", rule));
    alarm["message"].as_str().expect("a message").to_owned()
}

fn open(site: &Site) -> Client {
    let mut client = site.client();
    assert_eq!(client.say("AUTH open"), Response::Simple("OK".into()));
    client
}

#[test]
fn journey_faults_raise_the_alarms_that_name_them() {
    let site = Site::running(POLLUX, &["--requirepass", "open"]);
    let hook = Webhook::open();
    assert!(site.run_line("alarm list").contains("no alarm is raised"));
    let added = site.run_line(&format!("notify add webhook {}", hook.url));
    assert!(added.contains("added contact 1") && !added.contains(Webhook::SECRET), "{added}");
    site.run_line("notify test 1");
    assert_eq!(hook.heard()[0]["test"], true);

    // Somebody guesses.
    wait_alarm(&site, &hook, "wrong-passwords", || {
        let mut client = site.client();
        for _ in 0..100 {
            // A node may have enough of it, and close the connection.
            if client.call(&[b"AUTH", b"guess"]).is_err() {
                break;
            }
        }
    });

    // The replica dies, then the master stands still.
    let victim = pid(replica(&site.wait_ready()));
    site.signal(victim, Signal::KILL);
    let message = wait_alarm(&site, &hook, "node-ended", || {});
    assert!(message.contains(&format!("pid {victim} ended by signal 9")), "{message}");
    let before = site.wait_ready();
    site.signal(pid(master(&before)), Signal::STOP);
    let message = wait_alarm(&site, &hook, "failover", || {});
    assert!(message.contains("is master of"), "{message}");
    site.wait_ready();

    // The memory is full, and then there is more.
    site.run_line("instance set default maxmemory=20mb");
    let (mut client, value) = (open(&site), vec![b'x'; 100_000]);
    let refused = (0..1_000).find_map(|number| {
        let reply = client.call(&[b"SET", format!("key:{number}").as_bytes(), &value]);
        matches!(reply, Ok(Response::Error(_))).then_some(())
    });
    assert_eq!(refused, Some(()), "20 MB are full");
    let message = wait_alarm(&site, &hook, "memory-full", || {});
    assert!(message.contains("writes are refused"), "{message}");
    site.run_line("instance set default maxmemory=1gb");
    eventually("its end", || raised(&site, "memory-full").is_none().then_some(()));
    eventually("the message about that", || hook.told("over", "memory-full"));

    let told = site.run_line("alarm list --over");
    assert!(told.contains("memory-full"), "{told}");
    let printed = site.everything_printed();
    assert!(!printed.contains(Webhook::SECRET), "the URL is in a log:\n{printed}");
}

#[test]
fn people_say_when_an_alarm_is_raised_and_who_is_told() {
    let site = Site::running(POLLUX, &[]);
    assert!(site.run_line("alarm list --rules").contains("memory-high"));
    let set = site.run_line("alarm set memory-high --threshold 80 --for 1m");
    assert!(set.contains("at least 80 %") && set.contains("60 s"), "{set}");
    assert!(site.run_line("alarm set memory-high --off").contains("off"));
    assert!(site.run_line("alarm set memory-high --default").contains("at least 90 %"));
    let silence = site.run_line("alarm silence --instance default --for 2h --why test");
    assert!(silence.contains("silence 1: nobody is told of any alarm of default"), "{silence}");
    assert!(site.run_line("alarm list").contains("silence 1"));
    site.run_line("alarm unsilence 1");

    let refused = |command: &str, says: &str| {
        let output = site.pollux(&command.split(' ').collect::<Vec<&str>>());
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && text.contains(says), "{command}: {text}");
    };
    refused("alarm test", "alarms have no contact");
    refused("alarm set no-rule --off", "there is no alarm");
    refused("alarm silence --instance none --for 2h", "there is no instance");
    refused("notify add webhook no-url", "no URL");
    site.run_line("notify add email ops@example.org");
    refused("notify test 2", "notify mail");
    assert!(site.run_line("notify list").contains("ops@example.org"));
    site.run_line("notify remove 2");
}
