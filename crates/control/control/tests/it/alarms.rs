//! Alarms over REST, and their messages to a webhook and a mail server of this test, both on loopback.

use api::client::{Client, ClientError};
use api::{
    AddContact, Alarm, ChangeAlarm, Contact, DiskRoom, DiskState, ErrorCode, MailServer,
    NewSilence, Severity, WebhookFormat,
};
use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use base::UnixMs;
use serde_json::Value;
use testkit::webhook::Webhook;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use trust::Name;

use crate::world::{CLUSTER, Host, Single, eventually, http, instance, now, single};

fn code<T: std::fmt::Debug>(answer: Result<T, ClientError>) -> ErrorCode {
    answer.expect_err("refused").code().expect("a refusal")
}

async fn add_webhook(client: &Client, url: &str) -> Contact {
    let request = AddContact { webhook: Some(url.to_owned()), ..AddContact::default() };
    client.add_contact(&request).await.expect("added")
}

/// A host with an instance whose master serves.
async fn with_instance(world: &Single) -> Host {
    let mut host = Host::new("h");
    host.exchange(&world.client).await.expect("join");
    world.client.create_instance(&instance("shop", 0, 7000)).await.expect("create");
    host.until(&world.client, "a master", |shard| shard.master.is_some()).await;
    host
}

/// The disks of all nodes have so much room.
fn set_room(host: &mut Host, room: DiskRoom) {
    for state in host.nodes.values_mut().filter_map(|node| node.state.as_mut()) {
        state.disk = DiskState { room, ..DiskState::default() };
    }
}

#[tokio::test]
async fn a_webhook_hears_of_an_alarm_once_and_of_its_end() {
    let world = single().await;
    let client = &world.client;
    let hook = Webhook::open();
    let contact = add_webhook(client, &hook.url).await;
    assert!(!contact.to.contains(Webhook::SECRET), "{contact:?}");
    let mut host = with_instance(&world).await;
    set_room(&mut host, DiskRoom::Scarce);
    let message = eventually("a message", async || {
        drop(host.exchange(client).await);
        hook.heard().first().cloned()
    })
    .await;
    assert_eq!(message["raised"][0]["rule"], "disk-full", "{message}");
    assert_eq!(message["raised"][0]["subject"], "host/h");
    assert_eq!(message["cluster"], CLUSTER.to_string());
    let text = message["text"].as_str().expect("what chat services show");
    assert!(text.contains("commands that add data are refused"), "{text}");
    let alarms = client.alarms().await.expect("alarms");
    let raised: &Alarm = alarms.raised.first().expect("it is raised");
    assert_eq!((raised.rule.as_str(), raised.severity), ("disk-full", Severity::Critical));

    // It ends at once when nobody wants to know of it.
    let off = ChangeAlarm { on: Some(false), ..ChangeAlarm::default() };
    assert!(!client.change_alarm("disk-full", &off).await.expect("changed").on);
    let last = eventually("the end", async || {
        drop(host.exchange(client).await);
        hook.told("over", "disk-full")
    })
    .await;
    assert!(last["text"].as_str().expect("text").contains("OVER disk-full"), "{last}");
    let heard = hook.heard();
    let raised = heard.iter().filter(|message| message["raised"][0]["rule"] == "disk-full");
    assert_eq!(raised.count(), 1, "it was told once");
    let events = client.events(0).await.expect("events");
    let told = events.iter().filter(|event| event.message.contains("disk-full"));
    assert_eq!(told.count(), 2, "{events:?}");
    assert!(events.iter().all(|event| !event.message.contains(Webhook::SECRET)), "{events:?}");
    world.server.stop().await;
}

#[tokio::test]
async fn a_webhook_does_not_lead_to_other_servers() {
    let world = single().await;
    let other = Webhook::open();
    let hook = Webhook::leading_to(&other.url);
    let contact = add_webhook(&world.client, &hook.url).await;
    let told = world.client.test_contact(contact.id).await.expect("an answer");
    assert!(told.trouble.is_some_and(|why| why.contains("307")), "it has not arrived");
    assert_eq!((hook.heard().len(), other.heard().len()), (1, 0));
    // What came of it is remembered.
    let known = world.client.contacts().await.expect("contacts");
    assert!(known[0].trouble.is_some(), "{known:?}");
    world.server.stop().await;
}

#[tokio::test]
async fn a_webhook_gets_its_format_and_headers_and_says_why_it_refuses() {
    let world = single().await;
    let client = &world.client;
    let answer = |headers: HeaderMap, Json(body): Json<Value>| async move {
        let key = headers["x-key"].to_str().expect("text");
        let shown = body["content"].as_str().and_then(|text| text.lines().next());
        (StatusCode::FORBIDDEN, format!("{key} has {} bytes, {shown:?}", key.len()))
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let request = AddContact {
        webhook: Some(format!("http://{}/", listener.local_addr().expect("an address"))),
        format: Some(WebhookFormat::Discord),
        headers: [("x-key".to_owned(), "s3cret".to_owned())].into(),
        ..AddContact::default()
    };
    let router = axum::Router::new().route("/", axum::routing::post(answer));
    tokio::spawn(async move { axum::serve(listener, router).await });
    let contact = client.add_contact(&request).await.expect("added");
    assert_eq!((contact.format, contact.headers), (request.format, vec!["x-key".to_owned()]));
    let told = client.test_contact(contact.id).await.expect("an answer");
    let expect = r#"it answers 403 Forbidden: *** has 6 bytes, Some("Pollux: this is a test")"#;
    assert_eq!(told.trouble.as_deref(), Some(expect));
    let entry = eventually("the entry in the audit log", async || {
        let entries = client.audit(&Default::default()).await.ok()?;
        entries.into_iter().find(|entry| entry.what == "POST /v1/contacts")
    })
    .await;
    assert!(!entry.details.contains("s3cret"), "{entry:?}");
    world.server.stop().await;
}

#[tokio::test]
async fn each_webhook_has_a_name() {
    let world = single().await;
    let (client, hook) = (&world.client, Webhook::open());
    let add = async |path: &str, name: &str| {
        let (webhook, name) = (Some(format!("{}/{path}", hook.url)), name.to_owned());
        client.add_contact(&AddContact { webhook, name, ..AddContact::default() }).await
    };
    assert_eq!(add("a", "").await.expect("added").name.len(), 4, "a part of a hash");
    assert_eq!(add("b", " developers ").await.expect("added").name, "developers");
    assert_eq!(code(add("c", "developers").await), ErrorCode::Conflict);
    assert_eq!(code(add("c", "two\nlines").await), ErrorCode::Invalid);
    let known = client.contacts().await.expect("contacts");
    assert_eq!((known.len(), &known[0].to), (2, &known[1].to));
    world.server.stop().await;
}

#[tokio::test]
async fn nobody_is_told_of_what_is_silenced() {
    let world = single().await;
    let client = &world.client;
    let hook = Webhook::open();
    add_webhook(client, &hook.url).await;
    let mut host = with_instance(&world).await;
    let silence = |rule: &str, until_ms: UnixMs| NewSilence {
        rule: rule.to_owned(),
        instance: String::new(),
        until_ms,
        why: "maintenance".to_owned(),
    };
    assert_eq!(code(client.silence(&silence("", UnixMs(1))).await), ErrorCode::Invalid);
    let later = now().plus_ms(3_600_000);
    assert_eq!(code(client.silence(&silence("no-rule", later)).await), ErrorCode::NotFound);
    let made = client.silence(&silence("disk-full", later)).await.expect("silenced");
    set_room(&mut host, DiskRoom::Scarce);
    let alarm = eventually("the alarm", async || {
        drop(host.exchange(client).await);
        client.alarms().await.ok()?.raised.first().cloned()
    })
    .await;
    assert_eq!((alarm.rule.as_str(), alarm.silenced), ("disk-full", Some(made.id)));
    assert!(hook.heard().is_empty());
    assert!(client.unsilence(made.id).await.expect("removed").is_empty());
    eventually("a message", async || {
        drop(host.exchange(client).await);
        hook.heard().first().cloned()
    })
    .await;
    world.server.stop().await;
}

/// Takes one letter, and returns what the client has said.
async fn take_letter(stream: TcpStream) -> Vec<String> {
    let (reader, mut writer) = stream.into_split();
    let mut lines = BufReader::new(reader).lines();
    let (mut said, mut is_letter) = (Vec::new(), false);
    writer.write_all(b"220 a test\r\n").await.expect("a client that reads");
    while let Ok(Some(line)) = lines.next_line().await {
        let answer: &[u8] = match line.split(' ').next().unwrap_or_default() {
            "." if is_letter => {
                is_letter = false;
                b"250 taken\r\n"
            }
            _ if is_letter => b"",
            "EHLO" => b"250-a test\r\n250 AUTH PLAIN\r\n",
            "AUTH" => b"235 welcome\r\n",
            "DATA" => {
                is_letter = true;
                b"354 go on\r\n"
            }
            "QUIT" => b"221 farewell\r\n",
            _ => b"250 well\r\n",
        };
        said.push(line);
        if writer.write_all(answer).await.is_err() {
            break;
        }
    }
    said
}

#[tokio::test]
async fn email_goes_through_the_server_that_people_name() {
    let world = single().await;
    let client = &world.client;
    let request = AddContact { email: Some("ops@example.org".into()), ..AddContact::default() };
    let contact = client.add_contact(&request).await.expect("added");
    let told = client.test_contact(contact.id).await.expect("an answer");
    assert!(told.trouble.is_some_and(|why| why.contains("pollux notify mail")), "there is none");

    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let server = MailServer {
        server: listener.local_addr().expect("an address").to_string(),
        security: "plain".to_owned(),
        user: "pollux".to_owned(),
        password: "s3cret".to_owned(),
        from: "pollux@example.org".to_owned(),
        ehlo_name: "db1.example.org".to_owned(),
    };
    let shown = client.set_mail(&server).await.expect("changed");
    assert_eq!((shown.password.as_str(), shown.security.as_str()), ("", "plain"));
    let letter = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.expect("a client");
        take_letter(stream).await
    });
    assert_eq!(client.mail().await.expect("an answer").ehlo_name, server.ehlo_name);
    let told = client.test_contact(contact.id).await.expect("an answer");
    assert_eq!(told.trouble, None);
    let said = letter.await.expect("a letter").join("\n");
    for part in [
        "RCPT TO:<ops@example.org>",
        "Subject: Pollux: this is a test",
        "arrive here",
        "EHLO db1.example.org",
        "MIME-Version: 1.0",
    ] {
        assert!(said.contains(part), "{part} is missing in\n{said}");
    }
    world.server.stop().await;
}

#[tokio::test]
async fn rules_can_be_changed_and_mistakes_are_named() {
    let world = single().await;
    let client = &world.client;
    let change = ChangeAlarm { threshold: Some(80.0), ..ChangeAlarm::default() };
    let rule = client.change_alarm("memory-high", &change).await.expect("changed");
    assert!(rule.about.contains("at least 80 %"), "{rule:?}");
    assert_eq!(code(client.change_alarm("no-master", &change).await), ErrorCode::Invalid);
    assert_eq!(code(client.change_alarm("no-rule", &change).await), ErrorCode::NotFound);
    let back = ChangeAlarm { is_default: true, ..ChangeAlarm::default() };
    let rule = client.change_alarm("memory-high", &back).await.expect("changed");
    assert_eq!(rule.threshold, Some(90.0));
    for (webhook, email) in [(None, None), (Some("no-url"), None), (None, Some("nobody"))] {
        let (webhook, email) = (webhook.map(str::to_owned), email.map(str::to_owned));
        let request = AddContact { webhook, email, ..AddContact::default() };
        assert_eq!(code(client.add_contact(&request).await), ErrorCode::Invalid);
    }
    assert_eq!(code(client.remove_contact(7).await), ErrorCode::NotFound);
    world.server.stop().await;
}

#[tokio::test]
async fn an_instance_has_its_own_rules_and_contacts() {
    let world = single().await;
    let client = &world.client;
    Host::new("h").exchange(client).await.expect("join");
    client.create_instance(&instance("cache", 0, 7000)).await.expect("create");
    let of = |name: &str| ChangeAlarm { instance: name.to_owned(), ..ChangeAlarm::default() };
    let lower = |name: &str| ChangeAlarm { threshold: Some(70.0), ..of(name) };
    let rule = client.change_alarm("memory-high", &lower("cache")).await.expect("changed");
    assert_eq!((rule.instance.as_str(), rule.threshold), ("cache", Some(70.0)));
    let alarms = client.alarms().await.expect("alarms");
    let of_cluster = alarms.rules.iter().find(|rule| rule.name == "memory-high");
    assert_eq!(of_cluster.and_then(|rule| rule.threshold), Some(90.0));
    assert_eq!(alarms.instance_rules, [rule]);
    assert_eq!(code(client.change_alarm("memory-high", &lower("none")).await), ErrorCode::NotFound);
    assert_eq!(code(client.change_alarm("disk-low", &lower("cache")).await), ErrorCode::Invalid);
    let back = ChangeAlarm { is_default: true, ..of("cache") };
    client.change_alarm("memory-high", &back).await.expect("changed");
    assert!(client.alarms().await.expect("alarms").instance_rules.is_empty());

    let contact = |name: &str| AddContact {
        email: Some("ops@example.org".to_owned()),
        instances: [name.to_owned()].into(),
        ..AddContact::default()
    };
    assert_eq!(code(client.add_contact(&contact("none")).await), ErrorCode::NotFound);
    let added = client.add_contact(&contact("cache")).await.expect("added");
    assert_eq!(added.instances, contact("cache").instances);
    world.server.stop().await;
}

/// Alarms are open as the status is; who is told is not.
#[tokio::test]
async fn contacts_are_for_operators() {
    let world = single().await;
    let http = http(Name::agent(CLUSTER, "h"));
    let ask = async |path: &str| {
        let url = format!("https://127.0.0.1:{}{path}", world.ports[0]);
        http.get(url).send().await.expect("an answer").status().as_u16()
    };
    assert_eq!((ask("/v1/alarms").await, ask("/v1/silences").await), (200, 200));
    assert_eq!((ask("/v1/contacts").await, ask("/v1/mail").await), (401, 401));
    world.server.stop().await;
}
