//! What the audit log gets of a change: who asked for what, without secrets, and what came of it.

use std::collections::BTreeSet;

use api::routes::{self, Route, Rule};
use api::{ApiError, AuditEntry};
use auth::Actor;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::request::Parts;
use axum::response::Response;
use planner::instances::settings::HIDDEN;
use planner::operations::find;
use schemars::{Schema, SchemaGenerator};
use serde_json::Value;

use super::app::App;
use super::scope::{instance_of, instance_of_global};

const REFUSAL_BYTES_MAX: usize = 64 << 10;

/// Parts of names of fields whose values belong into no log.
const SECRET_WORDS: [&str; 7] = ["pass", "secret", "token", "auth", "link", "credential", "header"];
/// The field with the rules of a user of an instance.
const USER_RULES: &str = "rules";
/// The rules of ACL SETUSER that are one word.
const RULE_WORDS: [&str; 14] = [
    "on",
    "off",
    "nopass",
    "resetpass",
    "reset",
    "clearselectors",
    "allkeys",
    "resetkeys",
    "allchannels",
    "resetchannels",
    "allcommands",
    "nocommands",
    "sanitize-payload",
    "skip-sanitize-payload",
];

/// An entry whose result is not known yet.
pub(super) struct Draft {
    entry: AuditEntry,
    /// Texts of the body that belong into no log.
    hidden: Vec<String>,
    /// The operation that the request cancels. The entry names its instance.
    cancelled: Option<u64>,
}

impl Draft {
    /// `None`: the request leaves no entry.
    pub(super) fn of(
        app: &App,
        actor: &Actor,
        route: &Route,
        parts: &Parts,
        body: Option<&Bytes>,
    ) -> Option<Draft> {
        let is_change = !route.is_read_only && matches!(route.rule, Rule::Role(_) | Rule::Data(_));
        // Each agent asks for this backup every few seconds.
        let is_agent = route.is(routes::CONFIG_BACKUP) && actor.who == "cluster secret";
        if !is_change || is_agent || actor.who.is_empty() {
            return None;
        }
        let path = parts.uri.path_and_query().map_or("", |path| path.as_str());
        let json: Option<Value> = body.and_then(|body| serde_json::from_slice(body).ok());
        let named = json.as_ref().and_then(|json| json.get("name")).and_then(Value::as_str);
        let creates = route.is(routes::CREATE_INSTANCE) || route.is(routes::IMPORT);
        let instance = json.as_ref().and_then(|json| json.get("instance")).and_then(Value::as_str);
        let names_one = route.is(routes::CHANGE_ALARM)
            || route.is(routes::CREATE_GLOBAL)
            || route.is(routes::JOIN_GLOBAL);
        let instance = instance.filter(|name| names_one && !name.is_empty());
        let new = named.filter(|_| creates).or(instance).map(str::to_owned);
        let mut entry = actor.audit_entry();
        entry.what = format!("{} {path}", route.method);
        let of_global = instance_of_global(app, route.path, parts.uri.path());
        entry.instance = instance_of(route.path, parts.uri.path()).or(of_global).or(new);
        let mut redaction = Redaction::new(route);
        entry.details = json.map(|json| redaction.details(json)).unwrap_or_default();
        let id = parts.uri.path().rsplit('/').nth(1).filter(|_| route.is(routes::CANCEL_OPERATION));
        Some(Draft {
            entry,
            hidden: redaction.hidden,
            cancelled: id.and_then(|id| id.parse().ok()),
        })
    }

    pub(super) fn refused(self, app: &App, error: &ApiError) {
        self.note(app, error.message.clone());
    }

    /// Writes down what came of it.
    pub(super) async fn end(self, app: &App, response: Response) -> Response {
        if response.status().is_success() {
            self.note(app, "ok".to_owned());
            return response;
        }
        let (head, body) = response.into_parts();
        let body = to_bytes(body, REFUSAL_BYTES_MAX).await.unwrap_or_default();
        match serde_json::from_slice::<ApiError>(&body) {
            // Nothing was done, and whoever asked does so again.
            Ok(error) if error.is_retryable() => {}
            Ok(error) => self.note(app, error.message),
            Err(_) => self.note(app, head.status.to_string()),
        }
        Response::from_parts(head, Body::from(body))
    }

    fn note(mut self, app: &App, result: String) {
        self.entry.result = without_quoted(result, &self.hidden);
        if let Some(id) = self.cancelled {
            let instance = app.controller.with(|state, observed, _| {
                find(&state.operations, &observed.work, id).ok()?.instance.clone()
            });
            self.entry.instance = instance.unwrap_or_default();
        }
        app.records.audit(self.entry);
    }
}

/// Takes secrets out of a body. A text is shown only in a field that is known: a secret may stand under a mistyped name.
struct Redaction {
    /// Fields that the route takes, at any depth.
    fields: BTreeSet<String>,
    /// The texts that were taken out.
    hidden: Vec<String>,
}

impl Redaction {
    fn new(route: &Route) -> Redaction {
        let (mut generator, mut fields) = (SchemaGenerator::default(), BTreeSet::new());
        let body = route.request.map(|describe| describe(&mut generator));
        let schemas = body.iter().map(Schema::as_value).chain(generator.definitions().values());
        schemas.for_each(|schema| add_fields(schema, &mut fields));
        Redaction { fields, hidden: Vec::new() }
    }

    /// A body without secrets. What is too long is cut when it is written down.
    fn details(&mut self, mut body: Value) -> String {
        self.hide(&mut body);
        match body {
            Value::Null => String::new(),
            // Nothing in a list has a name that would tell whether it is a secret.
            Value::Array(items) => format!("{} entries", items.len()),
            body => body.to_string(),
        }
    }

    fn hide(&mut self, value: &mut Value) {
        match value {
            Value::Object(fields) => {
                // What the command line leaves as it is says nothing.
                fields.retain(|_, value| {
                    !value.is_null() && value.as_object().is_none_or(|fields| !fields.is_empty())
                });
                fields.iter_mut().for_each(|(name, value)| self.hide_field(name, value));
            }
            Value::Array(elements) => elements.iter_mut().for_each(|element| self.hide(element)),
            Value::String(text) => {
                // An address may hold a password, and that of a webhook is one itself: only the server is told.
                if let Some((scheme, rest)) = text.split_once("://") {
                    let server = rest.split(['/', '?', '#']).next().unwrap_or_default();
                    let server = server.rsplit('@').next().unwrap_or_default();
                    *text = format!("{scheme}://{server}");
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// That something was changed shall be seen, though not to what.
    fn hide_field(&mut self, name: &str, value: &mut Value) {
        let name = name.to_ascii_lowercase();
        let is_known = self.fields.contains(&name) || protocol::parameters::is_public(&name);
        let is_secret = !is_known || SECRET_WORDS.iter().any(|word| name.contains(word));
        match value {
            Value::Array(rules) if name == USER_RULES => {
                let secrets = rules.iter_mut().filter(|rule| !rule.as_str().is_some_and(is_plain));
                secrets.for_each(|rule| self.take(rule));
            }
            Value::Bool(_) | Value::Number(_) => {}
            value if is_secret || name == USER_RULES => self.take(value),
            Value::Object(server) if name == "from" || name == "source" => {
                server.iter_mut().for_each(|(name, value)| self.hide_login(name, value));
                self.hide(value);
            }
            value => self.hide(value),
        }
    }

    /// Hides a field of a source that may hold a misplaced password: the user, or an address with more than a host and a port.
    fn hide_login(&mut self, name: &str, value: &mut Value) {
        match (name, &mut *value) {
            (_, Value::Array(items)) => items.iter_mut().for_each(|it| self.hide_login(name, it)),
            ("user", Value::String(text)) if !text.is_empty() => self.take(value),
            ("address" | "addresses" | "sentinels" | "host", Value::String(text))
                if text.contains(['@', '=', ' ']) =>
            {
                self.take(value);
            }
            _ => {}
        }
    }

    fn take(&mut self, value: &mut Value) {
        if let Value::String(text) = std::mem::replace(value, HIDDEN.into()) {
            self.hidden.push(text);
        }
    }
}

/// Collects the names of all properties in a JSON schema.
fn add_fields(schema: &Value, fields: &mut BTreeSet<String>) {
    match schema {
        Value::Object(parts) => {
            let properties = parts.get("properties").and_then(Value::as_object);
            fields.extend(properties.into_iter().flat_map(|it| it.keys().cloned()));
            parts.values().for_each(|part| add_fields(part, fields));
        }
        Value::Array(parts) => parts.iter().for_each(|part| add_fields(part, fields)),
        _ => {}
    }
}

/// Whether a rule of ACL SETUSER is certainly no password, also not one that lacks its `>`. A rule may have several words.
fn is_plain(rule: &str) -> bool {
    rule.split(|letter: char| letter.is_whitespace() || letter == '(').all(|word| {
        let word = word.trim_end_matches(')').to_ascii_lowercase();
        word.is_empty()
            || word.starts_with(['+', '-', '~', '%', '&'])
            || RULE_WORDS.contains(&&*word)
    })
}

/// A refusal may quote what it refuses.
fn without_quoted(mut result: String, hidden: &[String]) -> String {
    for text in hidden {
        for quoted in [format!("'{text}'"), format!("{text:?}")] {
            result = result.replace(&quoted, HIDDEN);
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn redaction() -> Redaction {
        Redaction::new(&routes::CHANGE_INSTANCE.route)
    }

    fn details(body: Value) -> String {
        let mut redaction = redaction();
        redaction.fields.extend(["issuer", "source", "webhook"].map(str::to_owned));
        redaction.details(body)
    }

    #[test]
    fn mistyped_secrets_are_hidden() {
        let body = json!({
            "set": {"requirepas": "one", "maxmemory": "1gb"}, "pasword": "two", "prefer_zone": "a",
            "users": [{"name": "app", "rules": ["ON", "three", "(~a +get)"]}],
        });
        let expect = json!({
            "set": {"requirepas": HIDDEN, "maxmemory": "1gb"}, "pasword": HIDDEN, "prefer_zone": "a",
            "users": [{"name": "app", "rules": ["ON", HIDDEN, "(~a +get)"]}],
        });
        let mut redaction = redaction();
        assert_eq!(redaction.details(body), expect.to_string());
        let result = without_quoted("modifier 'three': Syntax error".into(), &redaction.hidden);
        assert_eq!(result, "modifier (hidden): Syntax error");
    }

    #[test]
    fn a_misplaced_password_of_an_old_server_is_hidden() {
        let addresses =
            ["old:1", "sesame@old:1", "redis://:sesame/x@old:1", "old:1,password=sesame"];
        let body = json!({"from": {"addresses": addresses, "user": "sesame"}});
        let details = Redaction::new(&routes::START_MIGRATION.route).details(body);
        assert!(details.contains("old:1") && !details.contains("sesame"), "{details}");
    }

    #[test]
    fn secrets_are_hidden() {
        for (body, expect) in [
            (
                json!({"name": "a", "password": "s", "old_password": null}),
                json!({"name": "a", "password": HIDDEN}),
            ),
            (
                json!({"set": {"requirepass": "s", "MasterAuth": "s", "maxmemory": "1gb"}}),
                json!({"set": {"requirepass": HIDDEN, "MasterAuth": HIDDEN, "maxmemory": "1gb"}}),
            ),
            (
                json!({"users": [{"name": "a", "rules": ["on", ">s", "+get", "on >s", "(~a <s)"]}]}),
                json!({"users": [{"name": "a", "rules": ["on", HIDDEN, "+get", HIDDEN, HIDDEN]}]}),
            ),
            (json!({"users": [{"name": "a"}]}), json!({"users": [{"name": "a"}]})),
            (json!({"rules": "on >s"}), json!({"rules": HIDDEN})),
            (
                json!({"client_secret": "s", "issuer": "https://a/b"}),
                json!({"client_secret": HIDDEN, "issuer": "https://a"}),
            ),
            (json!({"unauthenticated": 50, "set": {}}), json!({"unauthenticated": 50})),
            (
                json!({"source": "redis://u:s@h:1/0", "webhook": "https://h.example/s?s#s"}),
                json!({"source": "redis://h:1", "webhook": "https://h.example"}),
            ),
            (json!({"replicas": 2, "shards": null}), json!({"replicas": 2})),
        ] {
            assert_eq!(details(body), expect.to_string());
        }
        assert_eq!(details(Value::Null), "");
        // Fields of a body may come as a list.
        assert_eq!(details(json!(["viewer", "password"])), "2 entries");
    }
}
