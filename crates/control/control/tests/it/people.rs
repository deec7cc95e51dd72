//! People sign in, and may what their roles say: as browsers and programs see it.

use std::sync::{Arc, Mutex};

use api::client::Client;
use api::routes::Rule;
use api::{
    ApiError, ChangePerson, CreateLink, CreateToken, ErrorCode, PersonRole, ScaleRequest,
    SessionStatus, Settings,
};
use axum::extract::State;
use axum::{Json, Router, routing};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use control::{Server, rights};
use reqwest::{Method, RequestBuilder, Response, Url, redirect};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::world::{
    Single, authority, client, credentials, eventually, free_ports, instance, leader, now, options,
    single, single_with_host,
};

const PASSWORD: &str = "correct horse";

/// What a browser has: no certificate, and the cookie of a session.
struct Browser {
    http: reqwest::Client,
    site: String,
    cookie: String,
    csrf: String,
}

impl Browser {
    fn new(port: u16) -> Browser {
        let rules = trust::rules_for_http(Some(&credentials(authority(), None)));
        let http = reqwest::Client::builder()
            .no_proxy()
            .redirect(redirect::Policy::none())
            .tls_backend_preconfigured(rules);
        let http = http.build().expect("http");
        let (cookie, csrf) = (String::new(), String::new());
        Browser { http, site: format!("https://127.0.0.1:{port}"), cookie, csrf }
    }

    /// A request as our own pages make it.
    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let is_change = method != Method::GET;
        let request = self.http.request(method, format!("{}{path}", self.site));
        let request = if is_change { request.header("origin", &self.site) } else { request };
        match self.cookie.is_empty() {
            true => request,
            false => request.header("cookie", &self.cookie).header("x-pollux-csrf", &self.csrf),
        }
    }

    async fn get(&self, path: &str) -> Response {
        self.request(Method::GET, path).send().await.expect("an answer")
    }

    /// Keeps the cookie of the session that begins.
    async fn sign_in(&mut self, body: &Value) -> Response {
        self.cookie = String::new();
        let response = self.request(Method::POST, "/v1/session").body(body.to_string());
        let response = response.send().await.expect("an answer");
        if let Some(cookie) = response.headers().get("set-cookie") {
            let cookie = cookie.to_str().expect("text");
            for word in ["HttpOnly", "SameSite=Strict", "Path=/", "Secure"] {
                assert!(cookie.contains(word), "{cookie}");
            }
            self.cookie = cookie.split(';').next().unwrap_or_default().to_owned();
        }
        response
    }

    async fn with_password(port: u16, name: &str) -> Browser {
        let mut browser = Browser::new(port);
        let response = browser.sign_in(&json!({"name": name, "password": PASSWORD})).await;
        assert_eq!(response.status().as_u16(), 200, "{name}");
        let status: SessionStatus = response.json().await.expect("a session");
        assert_eq!(status.person.name, name);
        browser.csrf = status.csrf;
        browser
    }
}

async fn refusal(response: Response) -> ErrorCode {
    let status = response.status().as_u16();
    let error: ApiError = response.json().await.expect("an ApiError");
    assert_eq!(status, error.status(), "{error}");
    error.code
}

async fn add(client: &Client, name: &str, role: PersonRole, instances: &[&str]) {
    let change = ChangePerson {
        role: Some(role),
        password: Some(PASSWORD.into()),
        instances: Some(instances.iter().map(|name| (*name).to_owned()).collect()),
        ..ChangePerson::default()
    };
    client.set_person(name, &change).await.expect("added");
}

/// With instances `cache` and `other`, and somebody of each role.
async fn with_people() -> Single {
    let (world, _) = single_with_host().await;
    for (name, port) in [("cache", 7000), ("other", 7001)] {
        world.client.create_instance(&instance(name, 0, port)).await.expect("create");
    }
    add(&world.client, "ann", PersonRole::Administrator, &[]).await;
    add(&world.client, "olga", PersonRole::Operator, &[]).await;
    add(&world.client, "vera", PersonRole::Viewer, &[]).await;
    add(&world.client, "otto", PersonRole::Administrator, &["other"]).await;
    world
}

/// The route with something in the place of each parameter that is there for nobody to miss.
fn path_of(template: &str, own_name: &str) -> String {
    let own_name = if own_name.is_empty() { "nobody" } else { own_name };
    let name = if template.starts_with("/v1/people/") { own_name } else { "cache-not-there" };
    let id = if template.starts_with("/v1/backups/") { "cache-20261221-0300" } else { "9" };
    let parts = template.split('/').map(|part| match part {
        "{name}" => name,
        "{id}" => id,
        part if part.starts_with('{') => "x",
        part => part,
    });
    parts.collect::<Vec<_>>().join("/")
}

/// What a route answers must fit its rule, whoever asks. A new route is tried without a change here.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_keeps_to_its_rule() {
    let world = with_people().await;
    let port = world.ports[0];
    let mut routes = rights();
    // These leave nothing to try afterwards: the session ends, or other certificates hold.
    let is_last = |path: &str, method: &Method| {
        (path == "/v1/session" && method == Method::DELETE) || path == "/v1/trust/rotate"
    };
    routes.sort_by_key(|(method, path, _)| is_last(path, method));
    let people = [
        ("", None),
        ("vera", Some(PersonRole::Viewer)),
        ("olga", Some(PersonRole::Operator)),
        ("ann", Some(PersonRole::Administrator)),
    ];
    for (name, role) in people {
        let browser = match name {
            "" => Browser::new(port),
            name => Browser::with_password(port, name).await,
        };
        for (method, template, rule) in &routes {
            let (may, otherwise): (bool, &[u16]) = match rule {
                // The handlers look at what the request brings.
                Rule::Newcomer => continue,
                Rule::Anyone => (true, &[]),
                Rule::Role(needed) | Rule::Data(needed) => match role {
                    None => (false, &[401]),
                    Some(role) => (role >= *needed, &[403]),
                },
                Rule::Process => (false, &[401, 403]),
            };
            let request = browser.request(method.clone(), &path_of(template, name)).body("{}");
            let status = request.send().await.expect("an answer").status().as_u16();
            let is_refused = [401, 403].contains(&status);
            let fits = if may { !is_refused } else { otherwise.contains(&status) };
            assert!(fits, "{method} {template} answers {status} to {name:?}, {rule:?}");
        }
    }
    world.server.stop().await;
}

#[tokio::test]
async fn a_name_reaches_the_server_as_it_was_typed() {
    let world = single().await;
    let (client, change) = (&world.client, ChangePerson::default());
    for name in ["j_rgen", "a+b@example.com"] {
        assert_eq!(client.set_person(name, &change).await.expect("added").name, name);
    }
    for name in ["j\u{f6}rgen", "j/rgen", "j%5frgen", "j_rgen?", "j_rgen#", "x/../j_rgen", ".."] {
        let refusal = client.set_person(name, &change).await.expect_err(name).to_string();
        assert!(refusal.contains(&format!("{name:?}")), "{refusal}");
        client.delete_person(name).await.expect_err(name);
    }
    assert_eq!(client.people().await.expect("a list").len(), 2);
    world.server.stop().await;
}

#[tokio::test]
async fn a_body_is_read_as_windows_saves_it() {
    let world = single().await;
    add(&world.client, "ann", PersonRole::Administrator, &[]).await;
    let browser = Browser::with_password(world.ports[0], "ann").await;
    let json = "\u{feff}{\r\n\"role\": \"operator\"\r\n}\r\n";
    let utf_16 = json.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (name, body) in [("bob", json.as_bytes().to_vec()), ("eve", utf_16)] {
        let request = browser.request(Method::PUT, &format!("/v1/people/{name}"));
        request.body(body).send().await.expect("an answer");
        assert_eq!(world.client.person(name).await.expect(name).role, PersonRole::Operator);
    }
    let latin_1 = &b"{\"password\": \"correct h\xf6rse\"}"[..];
    let answer = browser.request(Method::PUT, "/v1/people/bob").body(latin_1).send().await;
    let error: ApiError = answer.expect("an answer").json().await.expect("an ApiError");
    assert!(error.message.contains("line 1 is not UTF-8"), "{error}");
    world.server.stop().await;
}

#[tokio::test]
async fn somebody_of_another_instance_sees_nothing_of_this_one() {
    let world = with_people().await;
    let otto = Browser::with_password(world.ports[0], "otto").await;
    for (method, template, rule) in rights() {
        let is_of_instance = template.starts_with("/v1/instances/{name}");
        if is_of_instance && rule != Rule::Process {
            let path = path_of(template, "otto").replace("cache-not-there", "cache");
            let response = otto.request(method.clone(), &path).body("{}").send().await;
            let code = refusal(response.expect("an answer")).await;
            assert_eq!(code, ErrorCode::Forbidden, "{method} {path}");
        }
    }
    assert_eq!(otto.get("/v1/instances/other").await.status().as_u16(), 200);
    for path in ["/v1/instances", "/v1/status", "/v1/events", "/v1/backups", "/v1/health"] {
        let text = otto.get(path).await.text().await.expect("text");
        assert!(!text.contains("cache"), "{path}: {text}");
    }
    let status: Value = otto.get("/v1/status").await.json().await.expect("a status");
    assert_eq!(status["instances"][0]["name"], "other");
    for (instance, expect) in [("other", 200), ("cache", 403), ("", 403)] {
        let change = json!({"threshold": 70, "instance": instance});
        let request = otto.request(Method::PATCH, "/v1/alarms/memory-high").json(&change);
        assert_eq!(request.send().await.expect("an answer").status().as_u16(), expect, "{change}");
    }
    // Of the whole cluster they change nothing, whatever their role.
    for path in ["/v1/instances", "/v1/tokens", "/v1/links"] {
        let response = otto.request(Method::POST, path).body("{}").send().await.expect("answer");
        assert_eq!(refusal(response).await, ErrorCode::Forbidden, "{path}");
    }
    let promote = otto.request(Method::PUT, "/v1/people/otto").body(r#"{"instances":[]}"#);
    assert_eq!(refusal(promote.send().await.expect("answer")).await, ErrorCode::Forbidden);
    let remove = otto.request(Method::DELETE, "/v1/people/vera").send().await.expect("answer");
    assert_eq!(refusal(remove).await, ErrorCode::Forbidden);
    world.server.stop().await;
}

#[tokio::test]
async fn a_change_comes_from_a_page_of_ours() {
    let world = with_people().await;
    let ann = Browser::with_password(world.ports[0], "ann").await;
    let url = format!("{}/v1/settings", ann.site);
    let change = || ann.http.patch(&url).header("cookie", &ann.cookie).body("{}");
    let csrf = || change().header("x-pollux-csrf", &ann.csrf);
    let own = || change().header("origin", &ann.site);
    let ask = async |request: RequestBuilder| request.send().await.expect("an answer");
    assert_eq!(ask(csrf().header("origin", &ann.site)).await.status().as_u16(), 200);
    for request in [
        change(),
        csrf(),
        own(),
        own().header("x-pollux-csrf", "0123"),
        csrf().header("origin", "https://evil.example"),
        csrf().header("origin", "null"),
    ] {
        assert_eq!(refusal(ask(request).await).await, ErrorCode::Forbidden);
    }
    // Nobody is signed in by a page of others, either.
    let sign_in = ann.http.post(format!("{}/v1/session", ann.site)).body("{}");
    let sign_in = sign_in.header("origin", "https://evil.example");
    assert_eq!(refusal(ask(sign_in).await).await, ErrorCode::Forbidden);
    let signed_out = ann.request(Method::DELETE, "/v1/session").send().await.expect("an answer");
    assert_eq!(signed_out.status().as_u16(), 200);
    assert_eq!(refusal(ann.get("/v1/session").await).await, ErrorCode::Unauthorized);
    world.server.stop().await;
}

#[tokio::test]
async fn wrong_passwords_are_answered_later_and_later() {
    let world = with_people().await;
    let mut browser = Browser::new(world.ports[0]);
    for name in ["vera", "nobody", "vera", "Vera ", "vera"] {
        let wrong = browser.sign_in(&json!({"name": name, "password": "wrong horse"})).await;
        assert_eq!(refusal(wrong).await, ErrorCode::Unauthorized);
    }
    // However slow this machine is, soon a pause is longer than an attempt.
    let mut is_late = false;
    for _ in 0..12 {
        let wrong = browser.sign_in(&json!({"name": "vera", "password": "wrong horse"})).await;
        is_late = wrong.headers().contains_key("retry-after");
        let expect = if is_late { ErrorCode::TooOften } else { ErrorCode::Unauthorized };
        assert_eq!(refusal(wrong).await, expect);
        if is_late {
            break;
        }
    }
    assert!(is_late, "there are no pauses");
    world.server.stop().await;
}

#[tokio::test]
async fn the_first_person_comes_with_a_link_and_chooses_a_password() {
    let world = single().await;
    let request = CreateLink { name: "ann".into(), seconds: 60 };
    let link = world.client.create_link(&request).await.expect("a link");
    let secret = link.path.strip_prefix("/#sign-in=").expect("a link");
    let mut ann = Browser::new(world.ports[0]);
    let ways: Value = ann.get("/v1/session/ways").await.json().await.expect("ways");
    assert_eq!(ways["password"], false);
    let status: SessionStatus =
        ann.sign_in(&json!({"link": secret})).await.json().await.expect("in");
    assert_eq!(status.person.role, PersonRole::Administrator);
    ann.csrf = status.csrf;
    let mut other = Browser::new(world.ports[0]);
    let again = other.sign_in(&json!({"link": secret})).await;
    assert_eq!(refusal(again).await, ErrorCode::Unauthorized, "it is used up");
    let set = async |browser: &Browser, body: Value| {
        let request = browser.request(Method::PUT, "/v1/people/ann").body(body.to_string());
        request.send().await.expect("an answer")
    };
    let short = set(&ann, json!({"password": "short"})).await;
    assert_eq!(refusal(short).await, ErrorCode::Invalid);
    assert_eq!(set(&ann, json!({"password": PASSWORD})).await.status().as_u16(), 200);
    let later = Browser::with_password(world.ports[0], "ann").await;
    let without = set(&later, json!({"password": "another horse"})).await;
    assert_eq!(refusal(without).await, ErrorCode::Forbidden, "the old one is missing");
    let change = json!({"password": "another horse", "old_password": PASSWORD});
    assert_eq!(set(&later, change).await.status().as_u16(), 200);
    assert_eq!(later.get("/v1/session").await.status().as_u16(), 200, "this session goes on");
    assert_eq!(refusal(ann.get("/v1/session").await).await, ErrorCode::Unauthorized);
    world.server.stop().await;
}

#[tokio::test]
async fn a_token_is_good_for_its_role_until_it_is_withdrawn() {
    let world = with_people().await;
    let request = CreateToken {
        name: "deploy".into(),
        role: PersonRole::Operator,
        instances: Vec::new(),
        sees_data: false,
        seconds: 3600,
    };
    let created = world.client.create_token(&request).await.expect("a token");
    let program = Browser::new(world.ports[0]);
    let ask = async |method: Method, path: &str| {
        let request = program.http.request(method, format!("{}{path}", program.site)).body("{}");
        let request = request.header("authorization", format!("Bearer {}", created.token));
        request.send().await.expect("an answer")
    };
    let may = ask(Method::PATCH, "/v1/instances/cache").await.status().as_u16();
    assert!(![401, 403].contains(&may), "{may}");
    for (method, path) in
        [(Method::PATCH, "/v1/settings"), (Method::GET, "/v1/instances/cache/hotkeys")]
    {
        assert_eq!(refusal(ask(method, path).await).await, ErrorCode::Forbidden, "{path}");
    }
    let shown = serde_json::to_string(&world.client.tokens().await.expect("tokens")).expect("JSON");
    let secret = created.token.split_once('.').expect("two parts").1;
    assert!(shown.contains("deploy") && !shown.contains(secret), "{shown}");
    assert!(world.client.delete_token(&created.status.id).await.expect("withdrawn").is_empty());
    assert_eq!(refusal(ask(Method::GET, "/v1/status").await).await, ErrorCode::Unauthorized);
    world.server.stop().await;
}

#[tokio::test]
async fn an_operator_changes_no_users_and_without_data_sends_no_backup_elsewhere() {
    let world = with_people().await;
    let program = Browser::new(world.ports[0]);
    let elsewhere = world.dir.path().join("elsewhere");
    let (policy, export) =
        ("/v1/instances/cache/backup-policy", "/v1/backups/cache-20261221-0300/export");
    let user = json!({"users": [{"name": "app", "rules": ["on"]}]});
    let requests = [
        (Method::PATCH, policy, json!({"keep_seconds": 86_400})),
        (Method::PATCH, policy, json!({"store": elsewhere})),
        (Method::POST, export, json!({"file": elsewhere})),
        (Method::PATCH, "/v1/instances/cache", user),
        (Method::PATCH, "/v1/instances/cache", json!({"set": {"ACLfile": elsewhere}})),
    ];
    for (role, sees_data, allowed) in [
        (PersonRole::Operator, false, 1),
        (PersonRole::Operator, true, 3),
        (PersonRole::Administrator, true, 5),
    ] {
        let name = format!("token-{allowed}");
        let request = CreateToken { name, role, instances: Vec::new(), sees_data, seconds: 3600 };
        let token = world.client.create_token(&request).await.expect("a token").token;
        for (number, (method, path, body)) in requests.iter().enumerate() {
            let request = program.http.request(method.clone(), format!("{}{path}", program.site));
            let response = request.bearer_auth(&token).json(body).send().await.expect("an answer");
            assert_eq!(response.status() == 403, number >= allowed, "{role} {sees_data} {body}");
        }
    }
    world.server.stop().await;
}

#[tokio::test]
async fn the_token_of_a_gateway_counts_as_no_token() {
    let world = with_people().await;
    let ann = Browser::with_password(world.ports[0], "ann").await;
    let nobody = Browser::new(world.ports[0]);
    for (browser, path, expect) in
        [(&nobody, "/v1/status", 200), (&nobody, "/v1/people", 401), (&ann, "/v1/people", 200)]
    {
        let request = browser.request(Method::GET, path).bearer_auth("e30.e30.c2ln");
        assert_eq!(request.send().await.expect("an answer").status().as_u16(), expect, "{path}");
    }
    world.server.stop().await;
}

#[tokio::test]
async fn reading_can_take_a_sign_in() {
    let world = with_people().await;
    let nobody = Browser::new(world.ports[0]);
    assert_eq!(nobody.get("/v1/status").await.status().as_u16(), 200);
    let settings = Settings { open_reading: Some(false), ..Settings::default() };
    assert_eq!(world.client.set(&settings).await.expect("set").open_reading, Some(false));
    for path in ["/v1/status", "/v1/instances/cache/settings"] {
        assert_eq!(refusal(nobody.get(path).await).await, ErrorCode::Unauthorized, "{path}");
    }
    for path in ["/v1/cluster", "/v1/live", "/v1/session/ways"] {
        assert_eq!(nobody.get(path).await.status().as_u16(), 200, "{path}");
    }
    // No master has been seen, so nobody is served.
    for path in ["/v1/health", "/v1/health/cache"] {
        let answer = nobody.get(path).await;
        assert_eq!(answer.status().as_u16(), 503);
        let body = answer.text().await.expect("a body");
        assert!(body.contains("down") && !body.contains("cache"), "{body}");
    }
    let vera = Browser::with_password(world.ports[0], "vera").await;
    assert_eq!(vera.get("/v1/status").await.status().as_u16(), 200);
    world.client.status().await.expect("the secret is enough");
    world.server.stop().await;
}

/// Any config server answers a browser, and knows it from its first request on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_does_not_lead_asks_the_leader() {
    let (dir, ports) = (tempfile::tempdir().expect("tempdir"), free_ports(3));
    let mut servers = Vec::new();
    for id in 1..=3 {
        servers.push(Server::start(options(dir.path(), id, &ports)).await.expect("start"));
    }
    let all = client(&ports);
    leader(&all).await;
    // All servers have to know the command, and they have just begun to call each other.
    let change = ChangePerson {
        role: Some(PersonRole::Administrator),
        password: Some(PASSWORD.into()),
        ..ChangePerson::default()
    };
    eventually("a person", async || all.set_person("ann", &change).await.ok()).await;
    let follower = eventually("a server that follows another one", async || {
        let asked = client(&ports[..1]).cluster().await.ok()?;
        let leader = asked.leader?;
        asked.members.iter().position(|member| member.id != leader)
    })
    .await;
    let ann = Browser::with_password(ports[follower], "ann").await;
    assert_eq!(ann.get("/v1/session").await.status().as_u16(), 200);
    let change = ann.request(Method::PATCH, "/v1/settings").body(r#"{"replace_after_seconds":77}"#);
    let changed: Settings = change.send().await.expect("answer").json().await.expect("settings");
    assert_eq!(changed.replace_after_seconds, Some(77));
    // Whoever can follow the leader is told who that is.
    let nobody = Browser::new(ports[follower]);
    assert_eq!(refusal(nobody.get("/v1/status").await).await, ErrorCode::NotLeader);
    for server in servers {
        server.stop().await;
    }
}

/// Others may have withdrawn the session meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_shows_states_and_nothing_that_needs_rights() {
    let (dir, ports) = (tempfile::tempdir().expect("tempdir"), free_ports(3));
    let mut servers = Vec::new();
    for id in 1..=3 {
        servers.push(Server::start(options(dir.path(), id, &ports)).await.expect("start"));
    }
    let all = client(&ports);
    leader(&all).await;
    let change = ChangePerson {
        role: Some(PersonRole::Administrator),
        password: Some(PASSWORD.into()),
        ..ChangePerson::default()
    };
    eventually("a person", async || all.set_person("ann", &change).await.ok()).await;
    let led = eventually("a leader", async || all.cluster().await.ok()?.leader).await;
    let alone = servers.remove(usize::try_from(led - 1).expect("small"));
    let ann = Browser::with_password(alone.address().port(), "ann").await;
    assert_eq!(ann.get("/v1/people").await.status().as_u16(), 200);
    for server in servers {
        server.stop().await;
    }
    eventually("it to notice", async || {
        (ann.get("/v1/people").await.status().as_u16() == 503).then_some(())
    })
    .await;
    let change = ann.request(Method::PATCH, "/v1/settings").body("{}").send();
    let (audit, change) = tokio::join!(ann.get("/v1/audit"), change);
    for refused in [audit, change.expect("an answer")] {
        assert_eq!(refusal(refused).await, ErrorCode::NoLeader);
    }
    // Also with the cluster's secret: another leader may have begun this operation.
    let refused = all.operation(999_999).await.expect_err("no answer");
    assert_ne!(refused.code(), Some(ErrorCode::NotFound), "{refused}");
    for path in ["/v1/session", "/v1/status", "/v1/events"] {
        assert_eq!(ann.get(path).await.status().as_u16(), 200, "{path}");
    }
    alone.stop().await;
}

#[tokio::test]
async fn a_limited_user_sees_and_cancels_only_their_own_operations() {
    let world = with_people().await;
    let otto = Browser::with_password(world.ports[0], "otto").await;
    let scale = otto.request(Method::POST, "/v1/instances/other/scale").body("{}").send();
    let own: Value = scale.await.expect("an answer").json().await.expect("a plan");
    for name in ["cache", "other"] {
        let plan = world
            .client
            .scale(name, &ScaleRequest { shards: Some(1), ..ScaleRequest::default() })
            .await;
        let path = format!("/v1/operations/{}", plan.expect("a plan").operation.expect("an ID"));
        assert_eq!(refusal(otto.get(&path).await).await, ErrorCode::Forbidden);
        let cancel = otto.request(Method::POST, &format!("{path}/cancel")).send();
        assert_eq!(refusal(cancel.await.expect("an answer")).await, ErrorCode::Forbidden);
    }
    let listed: Vec<Value> = otto.get("/v1/operations").await.json().await.expect("a list");
    assert_eq!(Vec::from_iter(listed.iter().map(|it| &it["id"])), [&own["operation"]]);

    // The cancellation may come too late. The audit log names the instance either way, so otto sees the entry.
    let path = format!("/v1/operations/{}/cancel", own["operation"]);
    let cancelled = otto.request(Method::POST, &path).send().await.expect("an answer");
    assert!([200, 409].contains(&cancelled.status().as_u16()), "{cancelled:?}");
    let entry = eventually("the audit entry", async || {
        let entries: Vec<Value> = otto.get("/v1/audit").await.json().await.ok()?;
        entries.into_iter().find(|entry| entry["what"] == format!("POST {path}"))
    });
    assert_eq!(entry.await["instance"], "other");
    world.server.stop().await;
}

// ---- a provider of OpenID Connect

/// What the provider has seen, and what it says next.
#[derive(Default)]
struct Seen {
    issuer: String,
    nonce: String,
    challenge: String,
    claims: Value,
}

type Provider = Arc<Mutex<Seen>>;

async fn discovery(State(provider): State<Provider>) -> Json<Value> {
    let issuer = provider.lock().expect("a lock").issuer.clone();
    Json(json!({
        "issuer": issuer,
        "authorization_endpoint": format!("{issuer}/authorize"),
        "token_endpoint": format!("{issuer}/token"),
        "userinfo_endpoint": format!("{issuer}/userinfo"),
    }))
}

/// Gives the token to the one who began the sign-in, as PKCE proves.
async fn token(State(provider): State<Provider>, body: String) -> Json<Value> {
    let seen = provider.lock().expect("a lock");
    let form = Url::parse(&format!("http://form/?{body}")).expect("a form");
    let field = |name: &str| {
        let mut pairs = form.query_pairs();
        pairs.find(|(found, _)| found == name).map(|(_, value)| value.into_owned())
    };
    assert_eq!(field("grant_type").as_deref(), Some("authorization_code"));
    let verifier = field("code_verifier").expect("a verifier");
    assert_eq!(URL_SAFE_NO_PAD.encode(Sha256::digest(verifier.as_bytes())), seen.challenge);
    let mut claims = json!({
        "iss": seen.issuer, "aud": "pollux", "nonce": seen.nonce, "sub": "17",
        "exp": now().seconds() + 60, "email": "eve@example.com", "email_verified": true,
    });
    for (name, value) in seen.claims.as_object().into_iter().flatten() {
        claims[name] = value.clone();
    }
    let part = |value: Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let id_token = format!("{}.{}.{}", part(json!({})), part(claims), part(json!("s")));
    Json(json!({"id_token": id_token, "access_token": "granted"}))
}

async fn user_info(headers: axum::http::HeaderMap) -> Json<Value> {
    assert_eq!(headers["authorization"], "Bearer granted");
    Json(json!({"sub": "17", "email": "eve@example.com", "email_verified": true}))
}

async fn start_provider() -> Provider {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let issuer = format!("http://{}", listener.local_addr().expect("address"));
    let provider: Provider = Arc::new(Mutex::new(Seen { issuer, ..Seen::default() }));
    let routes = Router::new()
        .route("/.well-known/openid-configuration", routing::get(discovery))
        .route("/token", routing::post(token))
        .route("/userinfo", routing::get(user_info))
        .with_state(Arc::clone(&provider));
    tokio::spawn(axum::serve(listener, routes).into_future());
    provider
}

/// The way of a browser to the provider, where somebody signs in, and back.
async fn by_provider(browser: &Browser, provider: &Provider, claims: Value) -> Response {
    let sent = browser.get("/v1/session/openid").await;
    assert_eq!(sent.status().as_u16(), 303, "{}", sent.text().await.unwrap_or_default());
    let cookie = sent.headers()["set-cookie"].to_str().expect("text").to_owned();
    assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Lax"), "{cookie}");
    let url = Url::parse(sent.headers()["location"].to_str().expect("text")).expect("a URL");
    let field = |name: &str| {
        let mut pairs = url.query_pairs();
        pairs.find(|(found, _)| found == name).map(|(_, value)| value.into_owned()).expect(name)
    };
    assert_eq!(field("redirect_uri"), format!("{}/v1/session/openid/return", browser.site));
    {
        let mut seen = provider.lock().expect("a lock");
        (seen.nonce, seen.challenge) = (field("nonce"), field("code_challenge"));
        seen.claims = claims;
    }
    let back = format!("/v1/session/openid/return?code=c&state={}", field("state"));
    let kept = cookie.split(';').next().unwrap_or_default();
    let request = browser.request(Method::GET, &back).header("cookie", kept);
    request.send().await.expect("an answer")
}

#[tokio::test]
async fn people_can_come_from_a_provider_of_openid_connect() {
    let world = with_people().await;
    let provider = start_provider().await;
    let issuer = provider.lock().expect("a lock").issuer.clone();
    let ann = Browser::with_password(world.ports[0], "ann").await;
    let set = async |issuer: &str, new_people: Option<&str>| {
        let body = json!({
            "name": "Mock", "issuer": issuer, "client_id": "pollux", "client_secret": "s3cret",
            "new_people": new_people,
        });
        let request = ann.request(Method::PUT, "/v1/openid").body(body.to_string());
        request.send().await.expect("an answer")
    };
    assert_eq!(refusal(set("ftp://127.0.0.1", None).await).await, ErrorCode::Invalid);
    let text = set(&issuer, None).await.text().await.expect("text");
    assert!(text.contains("Mock") && !text.contains("s3cret"), "{text}");

    let mut eve = Browser::new(world.ports[0]);
    let refused = by_provider(&eve, &provider, json!({})).await;
    assert_eq!(refused.status().as_u16(), 403);
    let page = refused.text().await.expect("a page");
    assert!(page.contains("an administrator has to add them"), "{page}");
    assert_eq!(set(&issuer, Some("viewer")).await.status().as_u16(), 200);
    for claims in [json!({"nonce": "other"}), json!({"aud": "other"}), json!({"exp": 1})] {
        let refused = by_provider(&eve, &provider, claims.clone()).await;
        assert_eq!(refused.status().as_u16(), 403, "{claims}");
    }
    // Whoever is lured to the end of a sign-in that another browser began stays out.
    let lured = eve.get("/v1/session/openid/return?code=c&state=s").await;
    assert_eq!(lured.status().as_u16(), 403);

    let thin = by_provider(&eve, &provider, json!({"email": null, "email_verified": null})).await;
    assert_eq!(thin.status().as_u16(), 303, "UserInfo has the rest");
    let back = by_provider(&eve, &provider, json!({})).await;
    assert_eq!(back.status().as_u16(), 303);
    assert_eq!(back.headers()["location"], "/");
    let mut cookies = back.headers().get_all("set-cookie").iter();
    let session = cookies.next().and_then(|cookie| cookie.to_str().ok()).expect("a cookie");
    eve.cookie = session.split(';').next().unwrap_or_default().to_owned();
    let status: SessionStatus = eve.get("/v1/session").await.json().await.expect("signed in");
    assert_eq!((&*status.person.name, status.person.role), ("eve@example.com", PersonRole::Viewer));
    world.server.stop().await;
}
