//! `GET /v1/openapi.json`: what this API is, for programs that make clients, tests and pages of it.
//!
//! ```text
//!   api::routes: methods, paths, rules --+
//!   api: types and their doc comments ---+--> one document of OpenAPI 3.1, made once
//! ```
//!
//! The document omits internal routes, and all paths outside of `/v1/`: the console, and metrics for Prometheus.

use std::sync::OnceLock;

use api::routes::query::Parameter;
use api::routes::{self, Route, Rule};
use api::{ApiError, CSRF_HEADER, SECRET_HEADER, SESSION_COOKIE};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse as _, Response};
use schemars::generate::{SchemaGenerator, SchemaSettings};
use serde_json::{Map, Value, json};

use super::app::App;
use super::table::Table;

const ABOUT: &str = "\
Everything that the command line, the console and the agents of Pollux do goes through this API of the config servers.

- Any config server can be asked. Where only the leader answers, another one says 421, and names it in `leader` and in the header \
`x-pollux-leader`.
- Reading is open to everybody who reaches the address, except names of keys and data, unless the cluster is set otherwise.
- A body is at most 4 MiB and arrives within 10 s.
- Fields that a program does not know should be ignored: later versions add some. A field that is missing has its default.
- Times are milliseconds since 1970, UTC.";

pub(super) fn routes(table: Table) -> Table {
    table.add(routes::OPENAPI, show)
}

async fn show(State(app): State<App>) -> Response {
    static TEXT: OnceLock<Bytes> = OnceLock::new();
    let text = TEXT.get_or_init(|| document(app.routes.all()).to_string().into());
    ([(header::CONTENT_TYPE, "application/json")], text.clone()).into_response()
}

fn is_described(route: &Route) -> bool {
    route.rule != Rule::Process && route.path.starts_with("/v1/")
}

fn document(routes: &[Route]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut generator = settings.into_generator();
    let mut paths = Map::new();
    for route in routes.iter().filter(|route| is_described(route)) {
        let operation = operation(route, &mut generator);
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        path[route.method.as_str().to_lowercase()] = operation;
    }
    describe_results(&mut generator);
    let error = generator.subschema_for::<ApiError>();
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Pollux",
            "version": env!("CARGO_PKG_VERSION"),
            "description": ABOUT,
            "license": {"name": "Apache License 2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": "/"}],
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "responses": {
                "Refusal": {
                    "description": "It was refused, or has failed",
                    "content": {"application/json": {"schema": error}},
                },
            },
            "securitySchemes": ways_in(),
        },
    });
    tidy(&mut document);
    document
}

/// Adds the types that the result of a job can have. No route refers to them: a result is declared as any JSON value.
fn describe_results(generator: &mut SchemaGenerator) {
    generator.subschema_for::<api::BackupFile>();
    generator.subschema_for::<api::Erased>();
    generator.subschema_for::<api::KeysDeleted>();
    generator.subschema_for::<api::KeysOutcome>();
    generator.subschema_for::<api::MigrationSwitched>();
    generator.subschema_for::<api::Prefixes>();
    generator.subschema_for::<api::RegionComparison>();
    generator.subschema_for::<api::Restored>();
    generator.subschema_for::<api::ShardRestored>();
}

fn ways_in() -> Value {
    let key = |place: &str, name: &str, about: &str| json!({"type": "apiKey", "in": place, "name": name, "description": about});
    let secret = "The secret of the cluster, which may do everything: `secret` in pollux.json.";
    let csrf = "Goes with each change that a session makes: `csrf` of the session.";
    let session = "A person who has signed in: `POST /v1/session`. The name ends with `-` and the id of the cluster.";
    json!({
        "secret": key("header", SECRET_HEADER, secret),
        "token": {
            "type": "http",
            "scheme": "bearer",
            "description": "A token with a role and an end, for programs: `POST /v1/tokens` makes one.",
        },
        "session": key("cookie", SESSION_COOKIE, session),
        "csrf": key("header", CSRF_HEADER, csrf),
    })
}

fn operation(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let is_change = !route.method.is_safe();
    let mut answer = json!({"description": "Done"});
    if let Some(gives) = route.response {
        answer["content"] = content(&gives(generator).to_value());
    }
    let named = route.path.split('/').filter_map(|word| word.strip_prefix('{')?.strip_suffix('}'));
    let named = named.map(
        |name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}),
    );
    let parameters: Vec<Value> = named.chain(route.query.iter().map(query)).collect();
    let mut operation = json!({
        "operationId": id(route),
        "tags": [route.path.split('/').nth(2).unwrap_or_default()],
        "summary": route.summary,
        "description": who_may(route),
        "parameters": parameters,
        "responses": {"2XX": answer, "default": {"$ref": "#/components/responses/Refusal"}},
        "security": match route.rule {
            Rule::Anyone | Rule::Newcomer => json!([]),
            _ if is_change => json!([{"secret": []}, {"token": []}, {"session": [], "csrf": []}]),
            _ => json!([{"secret": []}, {"token": []}, {"session": []}]),
        },
    });
    if let Some(takes) = route.request {
        let body = json!({"required": true, "content": content(&takes(generator).to_value())});
        operation["requestBody"] = body;
    }
    if route.is(routes::UPLOAD_PROGRAM) {
        operation["requestBody"] =
            json!({"required": true, "content": {"application/octet-stream": {}}});
    }
    operation
}

fn content(schema: &Value) -> Value {
    json!({"application/json": {"schema": schema}})
}

fn query(parameter: &Parameter) -> Value {
    let Parameter { name, kind, description } = parameter;
    json!({"name": name, "in": "query", "description": description, "schema": {"type": kind}})
}

/// `get_instances_name_settings`
fn id(route: &Route) -> String {
    let words = route.path.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let words = words.filter(|word| !word.is_empty() && *word != "v1");
    words.fold(route.method.as_str().to_lowercase(), |id, word| format!("{id}_{word}"))
}

fn who_may(route: &Route) -> String {
    let who = match route.rule {
        Rule::Anyone => "For everybody who may read.".to_owned(),
        Rule::Role(role) => format!("Needs the role {role}, or a higher one."),
        Rule::Data(role) => {
            format!("Needs the role {role}, or a higher one, and the right to see data.")
        }
        Rule::Newcomer => {
            "For a caller with the token or password that the body asks for.".to_owned()
        }
        Rule::Process => "For processes of the cluster.".to_owned(),
    };
    let where_to =
        if route.is_local { "Each config server answers." } else { "The leader answers." };
    format!("{who} {where_to}")
}

/// Makes texts of doc comments readable for people who do not know the code.
fn tidy(part: &mut Value) {
    match part {
        Value::Object(fields) => {
            for (name, value) in fields {
                match value {
                    Value::String(text) if name == "description" => *text = readable(text),
                    other => tidy(other),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(tidy),
        _ => {}
    }
}

/// Without links into the code, and without the line breaks of the source. Nothing is `null` in JSON.
fn readable(comment: &str) -> String {
    let (mut text, mut rest) = (String::new(), comment);
    while let Some((before, link)) = rest.split_once("[`") {
        let (name, after) = link.split_once("`]").unwrap_or((link, ""));
        text.extend([before, "`", name, "`"]);
        let target = after.strip_prefix('(').and_then(|target| target.split_once(')'));
        rest = target.map_or(after, |(_, after)| after);
    }
    text.push_str(rest);
    let (mut flowing, mut is_new) = (String::new(), true);
    for line in text.lines().map(str::trim) {
        // Paragraphs, lists and tables keep their lines.
        is_new = is_new || line.is_empty() || line.starts_with(['|', '-']);
        if !flowing.is_empty() {
            flowing.push(if is_new { '\n' } else { ' ' });
        }
        flowing.push_str(line);
        is_new = line.is_empty();
    }
    flowing.replace("`None`", "`null`")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::table;
    use super::*;

    #[test]
    fn the_page_is_current() {
        let routes = table().1;
        let mut sorted = Vec::from_iter(routes.all().iter().filter(|route| is_described(route)));
        sorted.sort_by_key(|route| route.path);
        let mut page = "\n## Requests\n\n| request | does | who may |\n|---|---|---|\n".to_owned();
        for route @ Route { method, path, summary, query, .. } in sorted {
            let names = Vec::from_iter(query.iter().map(|it| format!("`{}`", it.name))).join(", ");
            let takes = if names.is_empty() { names } else { format!(". Query: {names}") };
            page += &format!("| `{method} {path}` | {summary}{takes} | {} |\n", who_may(route));
        }
        page += "\n## Errors\n\n| code | status and meaning |\n|---|---|\n";
        let codes = &document(routes.all())["components"]["schemas"]["ErrorCode"]["oneOf"];
        for code in codes.as_array().unwrap() {
            let [name, meaning] = ["const", "description"].map(|it| code[it].as_str().unwrap());
            page += &format!("| `{name}` | {meaning} |\n");
        }
        ::tidy::pages::check("reference/rest.md", &page);
    }

    /// Calls `look` for each object of the document.
    fn visit(part: &Value, look: &mut impl FnMut(&Map<String, Value>)) {
        match part {
            Value::Object(fields) => {
                look(fields);
                fields.values().for_each(|value| visit(value, look));
            }
            Value::Array(items) => items.iter().for_each(|item| visit(item, look)),
            _ => {}
        }
    }

    #[test]
    fn every_route_is_described_or_is_for_processes() {
        let (_, routes) = table();
        let document = document(routes.all());
        let (mut ids, mut described) = (BTreeSet::new(), 0);
        for route in routes.all().iter().filter(|route| route.path.starts_with("/v1/")) {
            let method = route.method.as_str().to_lowercase();
            let operation = &document["paths"][route.path][&method];
            if route.rule == Rule::Process {
                assert!(operation.is_null(), "{method} {} is for processes", route.path);
                continue;
            }
            let id = operation["operationId"].as_str().expect(route.path);
            assert!(ids.insert(id.to_owned()), "{id} comes twice");
            let parameters = operation["parameters"].as_array().expect("a list");
            let names: BTreeSet<&str> =
                parameters.iter().filter_map(|parameter| parameter["name"].as_str()).collect();
            assert_eq!(names.len(), route.path.matches('{').count() + route.query.len(), "{id}");
            described += 1;
        }
        let paths = document["paths"].as_object().expect("an object").values();
        let count: usize = paths.map(|path| path.as_object().expect("an object").len()).sum();
        assert_eq!(count, described, "nothing else is described");
    }

    #[test]
    fn every_reference_leads_somewhere_and_no_text_is_rustdoc() {
        let (_, routes) = table();
        let document = document(routes.all());
        let mut count = 0;
        visit(&document, &mut |fields| {
            if let Some(Value::String(reference)) = fields.get("$ref") {
                let pointer = reference.strip_prefix('#').expect("within the document");
                assert!(document.pointer(pointer).is_some(), "{reference}");
                count += 1;
            }
            if let Some(Value::String(text)) = fields.get("description") {
                assert!(!text.contains("[`") && !text.contains("`None`"), "{text}");
            }
        });
        assert!(count > 100, "{count} references");
    }

    #[test]
    fn comments_are_made_readable() {
        for (comment, expect) in [
            ("One\nsentence.", "One sentence."),
            ("See [`Foo::bar`](super::Foo), or [`Baz`].", "See `Foo::bar`, or `Baz`."),
            ("`None`: never.\n\nMore\nof it.", "`null`: never.\n\nMore of it."),
            ("A list:\n- one\n  more\n- two", "A list:\n- one more\n- two"),
            ("`a` or\n`b`.", "`a` or `b`."),
        ] {
            assert_eq!(readable(comment), expect, "{comment}");
        }
    }
}
