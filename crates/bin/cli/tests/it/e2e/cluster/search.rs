//! JSON documents and their indexes on several shards, through the events in the life of an instance.

use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use testkit::client::Response::{Array, Integer};
use testkit::client::{Client, Response};
use testkit::cluster::{Instance, running};

use super::failures::replace_master;
use super::{POLLUX, error, expect, ok, queued, text};
use crate::e2e::load;

const DOCUMENTS: usize = 600;
const QUERIES: [&str; 5] = [
    "FT.SEARCH items lamp WITHSCORES LIMIT 5 20",
    "FT.SEARCH shop @kind:{k1|k3} SORTBY price DESC RETURN 1 price",
    "FT.SEARCH items * LIMIT 0 0",
    "FT.AGGREGATE items * GROUPBY 1 @kind REDUCE SUM 1 @price AS sum SORTBY 2 @sum DESC",
    "JSON.MGET item:1 item:2 item:3 none $.price",
];
const MANY: &str = "EVAL for\ti=1,2500\tdo\tredis.call('JSON.SET',KEYS[1]..i,'$','{}')end\treturn\t1 1 item:{many}";

fn fill(client: &mut Client) {
    let create = "FT.CREATE items ON JSON PREFIX 1 item: SCHEMA $.name AS name TEXT $.kind AS kind TAG $.price AS price NUMERIC";
    expect(client, "", &[(create, ok()), ("FT.ALIASADD shop items", ok())]);
    let set = |at: usize| {
        let name = ["lamp,"; 3][..at % 4].concat() + &"desk,".repeat(at % 7);
        format!(r#"JSON.SET item:{at} $ {{"name":"{name}","kind":"k{}","price":{at}}}"#, at % 5)
    };
    client.ask_all(&Vec::from_iter((0..DOCUMENTS).map(set)));
    (0..DOCUMENTS).for_each(|_| assert_eq!(client.hear(), ok()));
}

/// The replies to the queries, and the pages of a cursor with a position and of a cursor with rows.
fn answers(client: &mut Client) -> Vec<Response> {
    client.ask_all(&QUERIES);
    let mut answers = Vec::from(QUERIES.map(|_| client.hear()));
    for steps in ["LOAD 1 @price", "GROUPBY 1 @price"] {
        let mut command = format!("FT.AGGREGATE shop * {steps} WITHCURSOR COUNT 150");
        for is_last in [false, false, false, true] {
            let reply = client.say(&command);
            let Array(parts) = &reply else { panic!("{command}: {reply:?}") };
            let [page, Integer(cursor)] = &parts[..] else { panic!("{command}: {reply:?}") };
            assert_eq!(*cursor == 0, is_last, "{command}");
            answers.push(page.clone());
            command = format!("FT.CURSOR READ items {cursor}");
        }
    }
    answers
}

#[test]
fn shards_give_the_answers_of_one_server_through_scaling_failover_and_a_clone() {
    let site = running(POLLUX, &[]);
    site.run_line("instance set default --durability sync");
    let mut client = Instance::ready(&site, "default").client();
    fill(&mut client);
    let expected = answers(&mut client);
    assert_eq!(expected[2], Array(vec![Integer(DOCUMENTS as i64)]));
    let check = |name: &str, after: &str| {
        assert_eq!(answers(&mut Instance::ready(&site, name).client()), expected, "after {after}");
    };

    site.run_line("instance set default --edition cluster");
    check("default", "a change of the edition");
    let instance = Instance::ready(&site, "default");
    let (mut reader, wanted) = (instance.client(), expected.clone());
    let reading = load::repeat(move |_| {
        // Limits the load.
        thread::sleep(Duration::from_millis(5));
        assert_eq!(answers(&mut reader), wanted);
    });
    site.run_line("instance scale default --shards 3");
    site.run_line("instance set default keep-together=item:1*");
    reading();

    replace_master(&instance, 2, |pid| site.signal(pid, Signal::KILL));
    check("default", "a killed master");
    site.run_line("instance clone default copy");
    check("copy", "a clone");

    // A new instance has the rules of Unicode from its first moment.
    let info = instance.client().say("FT.INFO items");
    assert_eq!(info.get("text_rules"), Some(&text("unicode")), "{info:?}");
    let shown = site.rest().get("/v1/instances/default/value?key=item:7&path=$.price").good();
    assert!(shown.to_string().contains("\"7\""), "{shown}");
    let mut direct = Client::connect(&instance.masters()[0]).unwrap();
    expect(&mut direct, "", &[(QUERIES[2], error("ERR search needs all shards"))]);
    let mut client = instance.client();
    expect(
        &mut client,
        "",
        &[
            ("MULTI", ok()),
            ("JSON.DEL item:2", queued()),
            (QUERIES[2], queued()),
            ("EXEC", Array(vec![Integer(1), Array(vec![Integer(DOCUMENTS as i64 - 1)])])),
        ],
    );
    expect(
        &mut client,
        "",
        &[
            ("SET other 1", ok()),
            // One shard needs several portions to delete these documents.
            (MANY, Integer(1)),
            ("FT.DROPINDEX shop DD", ok()),
            ("DBSIZE", Integer(1)),
            ("GET other", text("1")),
        ],
    );
}
