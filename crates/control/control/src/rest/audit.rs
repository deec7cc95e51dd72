//! The audit log, and events of former months. Each config server answers from its own disk.

use std::io;
use std::sync::Arc;

use api::{
    ApiError, AuditEntry, CLUSTER_HEADER, ErrorCode, Event, PersonRole, RECORDS_COUNT_MAX, routes,
};
use auth::Actor;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use futures_util::stream;
use planner::state;
use serde::Deserialize;

use super::app::App;
use super::failure::Failure;
use super::table::Table;
use crate::records::{Kind, Record, Wanted};

/// What one answer has unless its `limit` says something else.
const LIMIT_DEFAULT: usize = 100;

pub(super) fn routes(table: Table) -> Table {
    table.add(routes::AUDIT, list).add(routes::SERVER_AUDIT, hear)
}

/// What is asked for, of events and of audit entries.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct Filter {
    after: Option<u64>,
    before: Option<u64>,
    from_ms: Option<u64>,
    to_ms: Option<u64>,
    instance: Option<String>,
    limit: Option<usize>,
    /// Of audit entries.
    who: Option<String>,
    format: Option<String>,
}

impl Filter {
    /// Asks for no more than what every state has: the newest events.
    fn is_plain(&self) -> bool {
        let Filter { before, from_ms, to_ms, instance, limit, .. } = self;
        let is_bounded = before.or(*from_ms).or(*to_ms).is_some() || limit.is_some();
        !is_bounded && instance.is_none()
    }

    fn wanted(&self, kind: Kind, newest_first: bool) -> Wanted {
        Wanted {
            kind,
            newest_first,
            after: self.after.unwrap_or(0),
            before: self.before.unwrap_or(u64::MAX),
            from_ms: self.from_ms.unwrap_or(0),
            to_ms: self.to_ms.unwrap_or(u64::MAX),
        }
    }

    fn limit(&self) -> usize {
        self.limit.unwrap_or(LIMIT_DEFAULT).min(RECORDS_COUNT_MAX)
    }

    fn names(&self, instance: Option<&String>) -> bool {
        self.instance.is_none() || self.instance.as_ref() == instance
    }
}

fn unreadable(error: &io::Error) -> ApiError {
    let text = format!("this config server cannot read its events and audit entries: {error}");
    ApiError::new(ErrorCode::Internal, text).hint("ask another one")
}

/// Whether somebody who is limited to `own` instances may see what is about this one. None: they are not limited.
fn sees(own: &[String], instance: Option<&String>) -> bool {
    own.is_empty() || instance.is_some_and(|name| own.contains(name))
}

/// Oldest first. With `after` those that follow it, otherwise the newest.
pub(super) async fn events(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    headers: HeaderMap,
    Query(filter): Query<Filter>,
) -> Result<Json<Vec<Event>>, Failure> {
    let consensus = &app.controller.consensus;
    // Our own client asks for the newest events with `after=0`.
    let is_own = headers.contains_key(CLUSTER_HEADER);
    let after = filter.after.filter(|after| *after > 0 || !is_own);
    let oldest = consensus.state().events.front().map_or(0, |event| event.id);
    let is_in_state = after.is_none_or(|after| oldest <= after.saturating_add(1));
    if filter.is_plain() && is_in_state {
        let newest = |state: &state::State| -> Vec<Event> {
            let is_wanted = |event: &&Event| {
                event.id > filter.after.unwrap_or(0)
                    && sees(&actor.instances, event.instance.as_ref())
            };
            state.events.iter().filter(is_wanted).cloned().collect()
        };
        return match app.controller.with(|state, _, _| newest(state)) {
            Ok(events) => Ok(Json(events)),
            // Our own client goes on to the leader, which knows everything that was confirmed.
            Err(error) if is_own => Err(error.into()),
            Err(_) => Ok(Json(newest(&consensus.state()))),
        };
    }
    let is_backwards = filter.after.is_none();
    let limit = if filter.is_plain() { state::EVENTS_COUNT_MAX } else { filter.limit() };
    let wanted = filter.wanted(Kind::Events, is_backwards);
    let is_wanted = move |event: &Event| {
        let instance = event.instance.as_ref();
        filter.names(instance) && sees(&actor.instances, instance)
    };
    let found = app.records.find(consensus.state(), wanted, limit, is_wanted).await;
    let mut events = found.map_err(|error| unreadable(&error))?;
    if is_backwards {
        events.reverse();
    } else if let Some(last) = events.last() {
        let lacks = app.records.still_lacks(Kind::Events, after.unwrap_or(0), last.id).await;
        if lacks.map_err(|error| unreadable(&error))? {
            let text = "this config server is still fetching events that it has missed";
            let error = ApiError::new(ErrorCode::NoLeader, text);
            return Err(error.hint("ask again, or ask another config server").into());
        }
    }
    Ok(Json(events))
}

/// Which audit entries somebody sees.
#[derive(Clone, Debug)]
struct Sight {
    who: String,
    role: Option<PersonRole>,
    instances: Vec<String>,
    /// Without it they see only the names of commands to data.
    sees_data: bool,
    filter: Filter,
}

impl Sight {
    fn has(&self, entry: &AuditEntry) -> bool {
        let Sight { who, role, instances, filter, .. } = self;
        let instance = entry.instance.as_ref();
        (*role == Some(PersonRole::Administrator) || entry.who == *who)
            && sees(instances, instance)
            && filter.names(instance)
            && filter.who.as_ref().is_none_or(|name| is_by(&entry.who, name))
    }

    /// The entry as they may see it.
    fn shown(&self, entry: AuditEntry) -> AuditEntry {
        if self.sees_data || !is_about_data(&entry) {
            return entry;
        }
        let command = entry.what.split(' ').next().unwrap_or_default().to_owned();
        AuditEntry { what: command, details: String::new(), ..entry }
    }

    /// A record as a line of JSON; `None`: it is not for them.
    fn line(&self, record: &Record) -> Option<String> {
        let entry: AuditEntry = serde_json::from_str(&record.text).ok()?;
        match (self.has(&entry), self.sees_data) {
            (false, _) => None,
            // With all that a newer version has written.
            (true, true) => Some(record.text.clone()),
            (true, false) => serde_json::to_string(&self.shown(entry)).ok(),
        }
    }
}

/// Whether it tells of a command to an instance, and not of a request to this API: `SET user:1`, not `PATCH /v1/instances/shop`.
fn is_about_data(entry: &AuditEntry) -> bool {
    let method = entry.what.split(' ').next().unwrap_or_default();
    entry.instance.is_some() && !["DELETE", "PATCH", "POST", "PUT"].contains(&method)
}

/// Whether `name` is who did it: `alice`, `deploy` or `token deploy`, `root@a` or `cluster secret` of `cluster secret (root@a)`.
fn is_by(who: &str, name: &str) -> bool {
    let (way, said) = who.split_once(" (").unwrap_or((who, ""));
    let token = who.strip_prefix("token ");
    name == who || name == way || Some(name) == token || said.strip_suffix(')') == Some(name)
}

async fn list(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Query(filter): Query<Filter>,
) -> Result<Response, Failure> {
    let Actor { who, role, instances, sees_data, .. } = actor;
    let sight = Sight { who, role, instances, sees_data, filter };
    match sight.filter.format.as_deref() {
        None | Some("json") => {
            let (wanted, limit) = (sight.filter.wanted(Kind::Audit, true), sight.filter.limit());
            let state = app.controller.consensus.state();
            let looking = sight.clone();
            let is_wanted = move |entry: &AuditEntry| looking.has(entry);
            let found = app.records.find(state, wanted, limit, is_wanted).await;
            let found = found.map_err(|error| unreadable(&error))?.into_iter();
            let shown: Vec<AuditEntry> = found.map(|entry| sight.shown(entry)).collect();
            Ok(Json(shown).into_response())
        }
        Some("jsonl") => export(&app, sight).await,
        Some(other) => {
            let text = format!("there is no format {other:?}: `json` or `jsonl`");
            Err(ApiError::new(ErrorCode::Invalid, text).into())
        }
    }
}

/// One entry a line, oldest first. All that are wanted, as they are read: the answer may be long.
async fn export(app: &App, sight: Sight) -> Result<Response, Failure> {
    let (records, state) = (Arc::clone(&app.records), app.controller.consensus.state());
    let span = records.span(state, sight.filter.wanted(Kind::Audit, false)).await;
    let begin =
        (span.map_err(|error| unreadable(&error))?, sight.filter.limit.unwrap_or(usize::MAX));
    let sight = Arc::new(sight);
    let lines = stream::try_unfold(begin, move |(span, left)| {
        let (records, sight) = (Arc::clone(&records), Arc::clone(&sight));
        async move {
            let (page, rest) = records.page(span).await?;
            if page.is_empty() || left == 0 {
                return Ok::<_, io::Error>(None);
            }
            let found = page.iter().filter_map(|record| sight.line(record)).take(left);
            let found: Vec<String> = found.collect();
            let text: String = found.iter().flat_map(|line| [line.as_str(), "\n"]).collect();
            Ok(Some((text, (rest, left - found.len()))))
        }
    });
    let kind = [(header::CONTENT_TYPE, "application/x-ndjson")];
    Ok((kind, Body::from_stream(lines)).into_response())
}

/// From a config server that does not lead.
async fn hear(State(app): State<App>, Json(entry): Json<AuditEntry>) -> Json<()> {
    app.records.relay(entry);
    Json(())
}

/// Which records another config server lacks.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Numbers {
    kind: Kind,
    first: u64,
    /// Of those with the first number: the time from which on they are wanted.
    #[serde(default)]
    first_ms: u64,
    last: u64,
}

/// For another config server that was away.
pub(super) async fn records(
    State(app): State<App>,
    Query(numbers): Query<Numbers>,
) -> Result<Json<Vec<Record>>, Failure> {
    let Numbers { kind, first, first_ms, last } = numbers;
    let found =
        app.records.numbered(&app.controller.consensus, kind, (first, first_ms), last).await;
    Ok(Json(found.map_err(|error| unreadable(&error))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(who: &str, instance: Option<&str>) -> AuditEntry {
        AuditEntry {
            number: 1,
            at_ms: base::UnixMs(1),
            who: who.into(),
            what: "DEL a".into(),
            instance: instance.map(str::to_owned),
            result: "ok".into(),
            ..AuditEntry::default()
        }
    }

    #[test]
    fn a_person_is_found_by_each_name() {
        let secret = "cluster secret (root@a)";
        for (who, name, expect) in [
            ("alice", "alice", true),
            ("alice", "ali", false),
            ("token deploy", "deploy", true),
            ("token deploy", "token deploy", true),
            ("token deploy", "token", false),
            (secret, secret, true),
            (secret, "cluster secret", true),
            (secret, "root@a", true),
            (secret, "root", false),
            ("cluster secret", "cluster secret", true),
        ] {
            assert_eq!(is_by(who, name), expect, "{who}: {name}");
        }
    }

    #[test]
    fn operators_see_their_own_entries_and_administrators_those_of_their_instances() {
        let check = |role: PersonRole, instances: &[&str], entry: &AuditEntry, expect: bool| {
            let sight = Sight {
                who: "alice".into(),
                role: Some(role),
                instances: instances.iter().map(ToString::to_string).collect(),
                sees_data: true,
                filter: Filter::default(),
            };
            assert_eq!(sight.has(entry), expect, "{role} of {instances:?}: {entry:?}");
        };
        use PersonRole::{Administrator, Operator};
        check(Operator, &[], &entry("alice", Some("shop")), true);
        check(Operator, &[], &entry("bob", Some("shop")), false);
        check(Administrator, &[], &entry("bob", Some("shop")), true);
        check(Administrator, &[], &entry("bob", None), true);
        check(Administrator, &["shop"], &entry("bob", Some("shop")), true);
        check(Administrator, &["shop"], &entry("bob", Some("cache")), false);
        check(Administrator, &["shop"], &entry("bob", None), false);
        check(Operator, &["shop"], &entry("alice", Some("shop")), true);
    }

    #[test]
    fn commands_have_no_keys_for_people_who_may_not_see_data() {
        let sight = |sees_data| Sight {
            who: "alice".into(),
            role: Some(PersonRole::Administrator),
            instances: Vec::new(),
            sees_data,
            filter: Filter::default(),
        };
        let about = |what: &str| AuditEntry {
            what: what.into(),
            details: "what exactly".into(),
            ..entry("bob", Some("shop"))
        };
        for (what, expect, details) in [
            ("SET user:1", "SET", ""),
            ("remove keys \"user:*\" of database 0", "remove", ""),
            ("PATCH /v1/instances/shop", "PATCH /v1/instances/shop", "what exactly"),
        ] {
            let seen = sight(false).shown(about(what));
            assert_eq!((seen.what.as_str(), seen.details.as_str()), (expect, details));
            assert_eq!(sight(true).shown(about(what)), about(what));
        }
    }
}
