//! Two proxies and three shards act as one server: the order of commands, and the view of clients.

use serde_json::json;
use testkit::client::Client;
use testkit::client::Response::{Array, Integer, Null};
use testkit::cluster::{Instance, list, running};
use testkit::wait::eventually;

use super::{POLLUX, is_error, ok, string, strings, text, texts};

#[test]
fn commands_of_a_connection_keep_their_order() {
    let site = running(POLLUX, &["--shards", "3", "--proxies", "2", "--replicas", "0"]);
    let instance = Instance::ready(&site, "default");
    messages_keep_their_order(&instance);
    the_most_urgent_queue_is_served_first(&instance);
    each_waiting_worker_gets_a_job(&instance);
}

#[test]
fn each_proxy_knows_all_clients() {
    let site = running(POLLUX, &["--shards", "3", "--proxies", "2", "--replicas", "0"]);
    let instance = Instance::ready(&site, "default");
    clients_are_counted_unblocked_and_paused(&instance);
    invalidations_reach_another_proxy(&instance);
    logs_name_the_client(&instance);
    the_console_lists_and_closes_a_client(&instance);
}

/// A client of each proxy.
fn pair(instance: &Instance<'_>) -> [Client; 2] {
    let proxies = instance.proxies();
    [0, 1].map(|at| instance.client_at(proxies[at]))
}

fn id_of(client: &mut Client) -> i64 {
    let Integer(id) = client.say("CLIENT ID") else { panic!("CLIENT ID is a number") };
    id
}

fn wait_count(client: &mut Client, field: &str, count: usize) {
    eventually(field, || (client.info_field("clients", field).ok() == Some(count)).then_some(()));
}

fn messages_keep_their_order(instance: &Instance<'_>) {
    let ([mut subscriber, mut publisher], rooms) = (pair(instance), instance.keys("room"));
    subscriber.say("PSUBSCRIBE room:*");
    let publish = |number: usize| format!("PUBLISH {} {number}", rooms[number % 3]);
    publisher.ask_all(&(0..600).map(publish).collect::<Vec<_>>());
    for number in 0..600 {
        assert_eq!(strings(&subscriber.hear())[3], number.to_string());
        assert_eq!(publisher.hear(), Integer(1));
    }
}

fn the_most_urgent_queue_is_served_first(instance: &Instance<'_>) {
    let [mut worker, mut producer] = pair(instance);
    let queues = [instance.keys("high"), instance.keys("low")].concat();
    let all = queues.join(" ");
    for (pop, push, element) in [
        (format!("BRPOP {all} 0"), "LPUSH", "job"),
        (format!("BLMPOP 0 6 {all} LEFT"), "LPUSH", "job"),
        (format!("BZPOPMIN {all} 0"), "ZADD", "1 job"),
        (format!("BZMPOP 0 6 {all} MAX"), "ZADD", "1 job"),
    ] {
        for urgent in &queues[..5] {
            worker.ask(&pop);
            wait_count(&mut producer, "blocked_clients", 1);
            for queue in [urgent, &queues[5]] {
                assert_eq!(producer.say(&format!("{push} {queue} {element}")), Integer(1));
            }
            assert!(matches!(worker.hear(), Array(items) if items[0] == text(urgent)), "{pop}");
            assert_eq!(producer.say(&format!("DEL {all}")), Integer(1));
        }
    }
    assert_eq!(worker.say(&format!("BLPOP {all} 0.05")), Null);
    assert_eq!(producer.say(&format!("SET {} text", queues[4])), ok());
    assert!(is_error(&worker.say(&format!("BLPOP {all} 0")), "WRONGTYPE "));
}

fn each_waiting_worker_gets_a_job(instance: &Instance<'_>) {
    let (mut producer, queues) = (instance.client(), instance.keys("jobs"));
    let mut workers: Vec<Client> = (0..8).map(|_| instance.client()).collect();
    workers.iter_mut().for_each(|worker| worker.ask(&format!("BLPOP {} 0", queues.join(" "))));
    wait_count(&mut producer, "blocked_clients", 8);
    assert_eq!(producer.say(&format!("RPUSH {} 1 2 3 4 5 6 7 8", queues[2])), Integer(8));
    let mut jobs: Vec<String> =
        workers.iter_mut().map(|it| strings(&it.hear()).remove(1)).collect();
    jobs.sort();
    assert_eq!(jobs.concat(), "12345678");
}

fn clients_are_counted_unblocked_and_paused(instance: &Instance<'_>) {
    let [mut client, mut operator] = pair(instance);
    wait_count(&mut operator, "connected_clients", 2);
    let id = id_of(&mut client);
    assert!(string(&operator.say("CLIENT LIST")).contains(&format!("id={id} ")));
    client.ask("BLPOP nothing 0");
    wait_count(&mut operator, "blocked_clients", 1);
    assert_eq!(operator.say(&format!("CLIENT UNBLOCK {id} ERROR")), Integer(1));
    assert!(is_error(&client.hear(), "UNBLOCKED "));
    assert_eq!(operator.say("CLIENT PAUSE 600000 WRITE"), ok());
    client.ask("SET paused 1");
    wait_count(&mut operator, "blocked_clients", 1);
    assert_eq!(operator.say("GET paused"), Null);
    assert_eq!(operator.say("CLIENT UNPAUSE"), ok());
    assert_eq!(client.hear(), ok());
}

fn invalidations_reach_another_proxy(instance: &Instance<'_>) {
    const CHANNEL: &str = "__redis__:invalidate";
    let [mut listener, mut reader] = pair(instance);
    let id = id_of(&mut listener);
    listener.say(&format!("SUBSCRIBE {CHANNEL}"));
    let unknown = reader.say(&format!("CLIENT TRACKING ON REDIRECT {}", id + 1_000_000));
    assert!(is_error(&unknown, "ERR The client ID"), "{unknown:?}");
    assert_eq!(reader.say(&format!("CLIENT TRACKING ON REDIRECT {id}")), ok());
    reader.say("MGET price stock");
    reader.say("SET price 1");
    assert_eq!(listener.hear(), Array(vec![text("message"), text(CHANNEL), texts(&["price"])]));
    assert_eq!(reader.say(&format!("CLIENT KILL ID {id}")), Integer(1));
    reader.say("SET stock 1");
    eventually("a broken redirect", || {
        string(&reader.say("CLIENT INFO")).contains("flags=tR").then_some(())
    });
}

fn logs_name_the_client(instance: &Instance<'_>) {
    let (proxy, mut monitor) = (instance.proxies()[0], instance.client());
    assert_eq!(monitor.say("CONFIG SET slowlog-log-slower-than 0"), ok());
    assert_eq!(monitor.say("MONITOR"), ok());
    let key = instance.key(0, "logged");
    for name in ["billing", "search"] {
        let mut client = instance.client_at(proxy);
        let address = format!("127.0.0.1:{}", client.port().unwrap());
        assert_eq!(client.say(&format!("CLIENT SETNAME {name}")), ok());
        // A reply, an error, a wait and a transaction.
        let commands = ["SET @ text", "INCR @", "BLPOP {@}:list 0.01", "MULTI", "DEL @", "EXEC"];
        client.ask_all(&commands.map(|command| command.replace('@', &key)));
        for command in commands {
            client.hear();
            let (line, word) = (string(&monitor.hear()), command.split(' ').next().unwrap());
            assert!(line.contains(&format!("[0 {address}] \"{word}\"")), "{line}");
        }
        let other = instance.key(1, "logged");
        for command in ["MULTI", &format!("DECR {key}"), &format!("DECR {other}"), "EXEC"] {
            client.say(command);
        }
        for line in [monitor.hear(), monitor.hear()] {
            assert!(string(&line).contains(&format!("[0 {address}] \"DECR\"")), "{line:?}");
        }
        let Array(entries) = client.say("SLOWLOG GET -1") else { panic!("a list") };
        for command in [["INCR", &key], ["DECR", &other]] {
            let expected = [texts(&command), text(&address), text(name)];
            assert!(
                entries.iter().any(|it| matches!(it, Array(fields) if fields[3..] == expected)),
                "{entries:?}"
            );
        }
    }
}

fn the_console_lists_and_closes_a_client(instance: &Instance<'_>) {
    const PATH: &str = "/v1/instances/default/clients";
    let rest = instance.site.rest();
    for mut client in pair(instance) {
        let (id, clients) = (id_of(&mut client), rest.get(PATH).good());
        let found = list(&clients).iter().find(|found| found["id"] == id).expect("the client");
        let (path, body) = (format!("{PATH}/close"), json!({"node": found["node"], "id": id}));
        rest.post(&path, &body).good();
        assert!(client.call(&[b"PING"]).is_err());
        assert_eq!(rest.post(&path, &body).refused(), (404, "not-found".to_owned()));
    }
}
