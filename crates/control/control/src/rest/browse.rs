//! Keys, values and Pub/Sub messages of instances, for users.

use api::{
    ApiError, AuditEntry, ClientInfo, CloseClient, CommandAnswer, CommandHelp, CommandRequest,
    DeleteKeys, ErrorCode, FindPrefixes, KeyPage, MessagePage, NewSubscription, OperationKind,
    SlowCommand, Subscription, ValuePage, routes,
};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::{Extension, Json};
use browser::{InstanceClient, Part, RequestKind, Search, Subscriber, TypedCommand};

use super::app::App;
use super::failure::{Failure, parse};
use super::operations::{self, JobAnswer};
use super::query::Query;
use super::table::Table;
use crate::operations::runner;

/// Elements of a page, unless the request says how many; and clients.
const LIMIT_DEFAULT: usize = 100;
const CLIENTS_DEFAULT: usize = 1000;

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::KEYS, keys)
        .add(routes::DELETE_KEYS, delete)
        .add(routes::STOP_DELETING_KEYS, stop_removals)
        .add(routes::VALUE, value)
        .add(routes::COMMAND, command)
        .add(routes::COMMANDS, commands)
        .add(routes::SLOW_LOG, slow_log)
        .add(routes::CLIENTS, clients)
        .add(routes::CLOSE_CLIENT, close)
        .add(routes::PREFIXES, prefixes)
        .add(routes::SUBSCRIBE, subscribe)
        .add(routes::MESSAGES, messages)
        .add(routes::UNSUBSCRIBE, unsubscribe)
}

/// An audit entry that names only the caller and the instance.
fn entry(actor: &Actor, instance: &str) -> AuditEntry {
    AuditEntry { instance: Some(instance.to_owned()), ..actor.audit_entry() }
}

async fn keys(
    State(app): State<App>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<Json<KeyPage>, Failure> {
    let query =
        Query::parse(query.as_deref())?.only(&["db", "match", "type", "cursor", "limit"])?;
    let search = Search {
        db: query.value("db", 0)?,
        pattern: query.bytes("match").unwrap_or_default().to_vec(),
        kind: query.text("type")?.to_owned(),
        cursor: query.text("cursor")?.to_owned(),
        limit: query.value("limit", LIMIT_DEFAULT)?,
    };
    let client = InstanceClient::begin(&app.browser, &name, RequestKind::Read).await?;
    Ok(Json(browser::find(&client, &search).await?))
}

async fn value(
    State(app): State<App>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<Json<ValuePage>, Failure> {
    let query = Query::parse(query.as_deref())?
        .only(&["db", "key", "cursor", "limit", "find", "newest", "path"])?;
    let part = Part {
        db: query.value("db", 0)?,
        key: query.bytes("key").unwrap_or_default().to_vec(),
        find: query.bytes("find").unwrap_or_default().to_vec(),
        path: query.text("path")?.to_owned(),
        is_newest_first: query.value("newest", false)?,
        cursor: query.text("cursor")?.to_owned(),
        limit: query.value("limit", LIMIT_DEFAULT)?,
    };
    let client = InstanceClient::begin(&app.browser, &name, RequestKind::Read).await?;
    Ok(Json(browser::page(&client, &part).await?))
}

/// What is more than a look goes into the audit log, also if it was refused.
async fn command(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Json<CommandAnswer>, Failure> {
    let request: CommandRequest = parse(&body)?;
    let typed = TypedCommand::new(&request)?;
    // In a task of its own: what was sent is carried out, also when nobody waits for the answer any more, and the log must say so.
    let work = async move {
        let outcome = execute(&app, &actor, &name, &request, &typed).await;
        if let Some(entry) = browser::audit_entry(entry(&actor, &name), &typed, &outcome) {
            app.records.audit(entry);
        }
        outcome
    };
    match tokio::spawn(work).await {
        Ok(outcome) => Ok(Json(outcome?)),
        Err(error) => Err(ApiError::new(ErrorCode::Internal, error.to_string()).into()),
    }
}

async fn execute(
    app: &App,
    actor: &Actor,
    name: &str,
    request: &CommandRequest,
    typed: &TypedCommand,
) -> Result<CommandAnswer, ApiError> {
    typed.check(actor.role, name, &request.confirm)?;
    let client = InstanceClient::begin(&app.browser, name, RequestKind::Command).await?;
    browser::execute(&client, typed, actor.role).await
}

async fn commands(Extension(actor): Extension<Actor>) -> Json<Vec<CommandHelp>> {
    Json(actor.role.map(browser::help).unwrap_or_default())
}

async fn delete(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> JobAnswer {
    let request: DeleteKeys = parse(&body)?;
    browser::check_removal(&name, &request)?;
    let client = InstanceClient::begin(&app.browser, &name, RequestKind::Job).await?;
    let about = match request.dry_run {
        true => (OperationKind::SearchKeys, Some(name.as_str()), format!("count keys of {name}")),
        false => (OperationKind::RemoveKeys, Some(name.as_str()), format!("remove keys of {name}")),
    };
    operations::spawn(&app, &actor, about, |runner| {
        let (app, actor, name) = (app.clone(), actor.clone(), name.clone());
        async move {
            let report = |percent: u8, text: &str| runner.report(percent, text);
            let removed = browser::remove(&client, &request, report).await;
            if !request.dry_run {
                let result = match &removed {
                    Ok(done) => format!("ok: {} keys", done.keys),
                    Err(error) => error.to_string(),
                };
                let what = format!("remove keys {:?} of database {}", request.pattern, request.db);
                app.records.audit(AuditEntry { what, result, ..entry(&actor, &name) });
            }
            removed
        }
    })
}

async fn stop_removals(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(actor): Extension<Actor>,
) -> Result<Json<()>, Failure> {
    let removals = app.controller.with(|_, observed, _| {
        let running = observed.work.operations.running();
        let removals = running.filter(|it| it.kind == OperationKind::RemoveKeys);
        let removals = removals.filter(|it| it.instance.as_ref() == Some(&name));
        removals.map(|removal| removal.id).collect::<Vec<u64>>()
    })?;
    if removals.is_empty() {
        let text = format!("nobody is removing keys of {name}");
        return Err(ApiError::new(ErrorCode::NotFound, text).into());
    }
    for id in removals {
        runner::cancel(&app.controller, id, &actor.who).await?;
    }
    Ok(Json(()))
}

async fn prefixes(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let request: FindPrefixes = parse(&body)?;
    let client = InstanceClient::begin(&app.browser, &name, RequestKind::Job).await?;
    let about = (OperationKind::SearchKeys, Some(name.as_str()), format!("sample keys of {name}"));
    operations::spawn(&app, &actor, about, |runner| async move {
        let report = |percent: u8, text: &str| runner.report(percent, text);
        browser::find_prefixes(&client, &request, report).await
    })
}

/// The parameter `limit`.
fn limit(query: Option<&str>, default: usize) -> Result<usize, ApiError> {
    Query::parse(query)?.value("limit", default)
}

async fn slow_log(
    State(app): State<App>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<Json<Vec<SlowCommand>>, Failure> {
    let limit = limit(query.as_deref(), LIMIT_DEFAULT)?;
    let client = InstanceClient::begin(&app.browser, &name, RequestKind::Read).await?;
    Ok(Json(browser::slow_commands(&client, limit).await?))
}

async fn clients(
    State(app): State<App>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<Json<Vec<ClientInfo>>, Failure> {
    let limit = limit(query.as_deref(), CLIENTS_DEFAULT)?;
    let client = InstanceClient::begin(&app.browser, &name, RequestKind::Read).await?;
    Ok(Json(browser::clients(&client, limit).await?))
}

async fn close(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<()>, Failure> {
    let request: CloseClient = parse(&body)?;
    let client = InstanceClient::begin(&app.browser, &name, RequestKind::Read).await?;
    browser::close_client(&client, &request).await?;
    Ok(Json(()))
}

async fn subscribe(
    State(app): State<App>,
    Path(instance): Path<String>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Json<Subscription>, Failure> {
    let request: NewSubscription = parse(&body)?;
    let subscriber = Subscriber { who: actor.who, instance };
    Ok(Json(browser::subscribe(&app.browser, subscriber, &request).await?))
}

async fn messages(
    State(app): State<App>,
    Path((instance, id)): Path<(String, String)>,
    Extension(actor): Extension<Actor>,
    RawQuery(query): RawQuery,
) -> Result<Json<MessagePage>, Failure> {
    let after = Query::parse(query.as_deref())?.only(&["after"])?.value("after", 0)?;
    let subscriber = Subscriber { who: actor.who, instance };
    Ok(Json(browser::messages(&app.browser, &subscriber, &id, after)?))
}

async fn unsubscribe(
    State(app): State<App>,
    Path((instance, id)): Path<(String, String)>,
    Extension(actor): Extension<Actor>,
) -> Result<Json<()>, Failure> {
    let subscriber = Subscriber { who: actor.who, instance };
    Ok(Json(browser::unsubscribe(&app.browser, &subscriber, &id)?))
}
