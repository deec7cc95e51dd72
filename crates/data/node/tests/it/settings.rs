//! A node of an instance: its settings are told to it, and what clients change goes to the config servers first.

use std::net::TcpStream;

use api::{ChangeUser, NodeState};
use testkit::certificates::Authority;
use testkit::client::Client;
use testkit::wait::until;
use wire::resp::response::Response;

use crate::shard::{Agent, Node, call, free_endpoint, one_node, text, two_nodes};

const LONG_MS: u64 = 600_000;

fn tell(agent: &mut Agent, params: &str, users: &str) {
    let json = format!(r#"{{"instance":"shop","params":{{{params}}},"users":{{{users}}}}}"#);
    // The agent's words are parted by spaces.
    agent.order(&format!("SETTINGS {}", json.replace(' ', r"\u0020")));
}

/// Sends a command whose answer waits for the config servers; returns what they are asked for.
fn wish(client: &mut Client, agent: &mut Agent, words: &str) -> NodeState {
    client.send(format!("{words}\r\n").as_bytes()).unwrap();
    agent.until(|state| state.wish.is_some())
}

fn answer(client: &mut Client) -> String {
    text(&client.receive().unwrap().0)
}

fn maxmemory(client: &mut Client) -> String {
    match call(client, "CONFIG GET maxmemory") {
        Response::Array(pair) => text(&pair[1]),
        other => panic!("{other:?}"),
    }
}

#[test]
fn what_a_client_changes_holds_when_the_config_servers_have_it() {
    let (_dir, _node, mut agent) = one_node();
    tell(&mut agent, "", "");
    let endpoint = free_endpoint();
    let mut client = agent.make_master(1, endpoint, LONG_MS);
    let state = wish(&mut client, &mut agent, "CONFIG SET maxmemory 1gb HZ 10");
    let asked = state.wish.unwrap();
    assert_eq!(asked.set, [("maxmemory".to_owned(), "1gb".to_owned())].into(), "hz is 10 already");
    let mut other = Client::connect(&endpoint.to_string()).unwrap();
    assert_eq!(maxmemory(&mut other), "0");
    tell(&mut agent, r#""maxmemory":"1gb""#, "");
    agent.order(&format!("SETTLED {}", asked.number));
    assert_eq!(answer(&mut client), "OK");
    assert_eq!(maxmemory(&mut other), "1073741824");
    // A refusal of the config servers is the answer.
    let asked = wish(&mut client, &mut agent, "CONFIG SET timeout 7").wish.unwrap();
    agent.order(&format!("SETTLED {} no", asked.number));
    assert_eq!(answer(&mut client), "ERR no");
    assert!(agent.state().wish.is_none());
    // What the instance has from elsewhere is refused with the command to use.
    for (words, says) in [
        ("CONFIG SET port 7", "pollux instance set shop --port N"),
        ("CONFIG SET maxmemory x", "must be a memory value"),
        ("ACL SETUSER a +nope", "Unknown command"),
    ] {
        let refusal = text(&call(&mut other, words));
        assert!(refusal.contains(says), "{words}: {refusal}");
    }
    // Everything is stored already.
    for words in ["CONFIG REWRITE", "ACL SAVE", "ACL LOAD", "CONFIG SET maxmemory 1gb"] {
        assert_eq!(text(&call(&mut other, words)), "OK", "{words}");
    }
}

#[test]
fn a_transaction_changes_settings_and_its_reply_waits_for_the_config_servers() {
    let (_dir, _node, mut agent) = one_node();
    tell(&mut agent, "", "");
    let mut client = agent.make_master(1, free_endpoint(), LONG_MS);
    for (run, (outcome, said, left)) in
        [(" no", "ERR no", "0"), ("", "OK", "1073741824")].into_iter().enumerate()
    {
        for words in
            ["MULTI", "CONFIG SET maxmemory 1gb", "INCR runs", "ACL SETUSER alice on", "ACL USERS"]
        {
            call(&mut client, words);
        }
        let asked = wish(&mut client, &mut agent, "EXEC").wish.unwrap();
        assert_eq!(
            (asked.set["maxmemory"].as_str(), asked.users[0].name.as_str()),
            ("1gb", "alice")
        );
        agent.order(&format!("SETTLED {}{outcome}", asked.number));
        let Response::Array(answers) = client.receive().unwrap().0 else {
            panic!("no transaction")
        };
        assert_eq!([text(&answers[0]), text(&answers[2])], [said, said]);
        assert_eq!(text(&answers[1]), format!("Integer({})", run + 1));
        assert!(matches!(&answers[3], Response::Array(users) if users.len() == 2), "{answers:?}");
        assert_eq!(maxmemory(&mut client), left);
    }
}

#[test]
fn users_and_passwords_are_those_of_the_instance() {
    let (_dir, _node, mut agent) = one_node();
    tell(&mut agent, "", r#""old":"on nopass +@all""#);
    let endpoint = free_endpoint();
    let mut client = agent.make_master(1, endpoint, LONG_MS);
    let asked =
        wish(&mut client, &mut agent, "ACL SETUSER alice on >passwd4 +get ~*").wish.unwrap();
    let rules = asked.users[0].rules.clone().unwrap();
    assert_eq!((asked.users[0].name.as_str(), rules[0].as_str()), ("alice", "on"));
    assert!(rules[1].starts_with("#34344e4d"), "a password leaves the node as its hash: {rules:?}");
    let alice = format!(r#""alice":"{}""#, rules.join(" "));
    tell(&mut agent, r#""requirepass":"s""#, &format!(r#"{alice},"old":"on nopass +@all""#));
    agent.order(&format!("SETTLED {}", asked.number));
    assert_eq!(answer(&mut client), "OK");
    let mut stranger = Client::connect(&endpoint.to_string()).unwrap();
    assert!(text(&call(&mut stranger, "GET k")).starts_with("NOAUTH"));
    assert_eq!(text(&call(&mut stranger, "AUTH alice passwd4")), "OK");
    assert!(text(&call(&mut stranger, "SET k v")).starts_with("NOPERM"));
    let asked = wish(&mut client, &mut agent, "ACL DELUSER old nobody").wish.unwrap();
    assert_eq!(asked.users, [ChangeUser { name: "old".into(), rules: None }]);
    tell(&mut agent, r#""requirepass":"s""#, &alice);
    agent.order(&format!("SETTLED {}", asked.number));
    assert_eq!(client.receive().unwrap().0, Response::Integer(1));
    assert_eq!(
        text(&call(&mut client, "ACL USERS")),
        text(&Response::Array(vec![
            Response::Bulk(b"alice".to_vec()),
            Response::Bulk(b"default".to_vec()),
        ]))
    );
}

#[test]
fn who_removes_its_own_user_hears_so_before_it_is_closed() {
    let (_dir, _node, mut agent) = one_node();
    tell(&mut agent, "", r#""boss":"on nopass +@all""#);
    let mut client = agent.make_master(1, free_endpoint(), LONG_MS);
    assert_eq!(text(&call(&mut client, "AUTH boss any")), "OK");
    let asked = wish(&mut client, &mut agent, "ACL DELUSER boss").wish.unwrap();
    // It was to run as the user that is gone.
    client.send(b"SET k v\r\n").unwrap();
    tell(&mut agent, "", "");
    agent.order(&format!("SETTLED {}", asked.number));
    assert_eq!(client.receive().unwrap().0, Response::Integer(1));
    assert!(client.receive().is_err());
}

#[test]
fn a_master_follows_the_tls_port_of_its_instance() {
    let dir = tempfile::tempdir().unwrap();
    let identity = Authority::new("one").issue(dir.path(), "node");
    let node = Node::start(dir.path(), 1);
    let (mut agent, [endpoint, first, second]) = (node.agent(), [(); 3].map(|()| free_endpoint()));
    let set = |agent: &mut Agent, port: u16, required: &str| {
        let params = [
            ("tls-port", port.to_string()),
            ("tls-required", required.to_owned()),
            ("tls-cert-file", identity.certificate_file.display().to_string()),
            ("tls-key-file", identity.key_file.display().to_string()),
            ("tls-auth-clients", "no".to_owned()),
        ];
        tell(agent, &params.map(|(name, value)| format!(r#""{name}":"{value}""#)).join(","), "");
    };
    let open_ports = || [first, second].map(|address| TcpStream::connect(address).is_ok());
    set(&mut agent, first.port(), "no");
    assert_eq!(open_ports(), [false, false], "the node has no role yet");

    // A master without its certificate serves plain clients, and opens the port when the file is back.
    let away = dir.path().join("away");
    std::fs::rename(&identity.certificate_file, &away).unwrap();
    let mut plain = agent.make_master(1, endpoint, LONG_MS);
    agent.until(|state| state.error.as_ref().is_some_and(|error| error.contains("TLS")));
    assert_eq!(text(&call(&mut plain, "PING")), "PONG");
    std::fs::rename(&away, &identity.certificate_file).unwrap();
    agent.until(|state| state.error.is_none());
    assert_eq!(open_ports(), [true, false]);

    set(&mut agent, second.port(), "no");
    until("the port has moved", || open_ports() == [false, true]);
    assert_eq!(text(&call(&mut plain, "PING")), "PONG");

    set(&mut agent, second.port(), "yes");
    assert!(plain.receive().is_err(), "the plain client is closed");
    let refusal = Client::connect(&endpoint.to_string()).unwrap().receive().unwrap().0;
    assert!(text(&refusal).contains("only TLS"), "{refusal:?}");

    set(&mut agent, 0, "no");
    until("the port is closed", || open_ports() == [false, false]);
}

/// The node address refuses clients, and the port of the parameters is nobody's.
#[test]
fn every_node_names_the_endpoint_of_the_instance() {
    let (_dir, [one, _two], [mut first, mut second]) = two_nodes();
    let endpoint = free_endpoint();
    for agent in [&mut first, &mut second] {
        let told = r#""instance":"shop","params":{},"users":{}"#;
        agent.order(&format!(r#"SETTINGS {{{told},"endpoint":"{endpoint}"}}"#));
    }
    let master = first.make_master(1, endpoint, LONG_MS);
    second.make_replica(1, &one);
    let readable = second.until(|state| state.readable.is_some()).readable.unwrap();
    let mut replica = Client::connect(&readable).unwrap();
    let port = endpoint.port();
    let info = text(&call(&mut replica, "INFO replication"));
    assert!(info.contains(&format!("master_host:127.0.0.1\r\nmaster_port:{port}\r\n")), "{info}");
    let Response::Array(role) = call(&mut replica, "ROLE") else { panic!("no role") };
    assert_eq!(role[2], Response::Integer(port.into()));
    for mut client in [master, replica] {
        let info = text(&call(&mut client, "INFO server"));
        assert!(info.contains(&format!("tcp_port:{port}\r\n")), "{info}");
        let Response::Array(pair) = call(&mut client, "CONFIG GET port") else { panic!("no port") };
        assert_eq!(text(&pair[1]), port.to_string());
    }
}
