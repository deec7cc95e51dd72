//! The logs of an instance. The files are on the hosts, so the agents get questions with their orders.
//!
//! The cursor has an offset for each process, so the leader remembers nothing between two requests.

use std::collections::BTreeMap;

use api::{
    ApiError, Capability, ErrorCode, LOG_LINES_MAX, LogAnswer, LogLine, LogPart, LogQuestion, Logs,
};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use futures_util::future::join_all;
use planner::state::State as Desired;
use serde::Deserialize;

use super::app::App;
use super::failure::{Failure, parse};
use super::hosts::{check_machine, machine_of};
use super::settings::check_capability;
use crate::changes::facts::{hash_seed, no_instance};

const LINES_DEFAULT: usize = 100;
/// The cursor of so many processes still fits into a URL.
const PROCESSES_MAX: usize = 256;
/// Of all logs in one answer. In JSON a byte may take six, and an agent's request may have 4 MiB.
const BYTES_MAX: u64 = 512 << 10;

#[derive(Debug, Deserialize)]
pub(super) struct Wanted {
    #[serde(default)]
    after: String,
    lines: Option<usize>,
    #[serde(default)]
    process: String,
}

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Invalid, text)
}

/// The hosts of the wanted nodes and proxies, by process.
fn processes(
    state: &Desired,
    name: &str,
    only: &str,
) -> Result<BTreeMap<String, String>, ApiError> {
    let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
    let nodes = state.nodes_in(instance).map(|node| (node.id.to_string(), node.host.clone()));
    let proxies = state.proxies_of(name).map(|proxy| (proxy.id.to_string(), proxy.host.clone()));
    let mut all = BTreeMap::from_iter(nodes.chain(proxies));
    let only = Vec::from_iter(only.split(',').map(str::trim).filter(|it| !it.is_empty()));
    if let Some(unknown) = only.iter().find(|process| !all.contains_key(**process)) {
        return Err(ApiError::new(
            ErrorCode::NotFound,
            format!("{name} has no process {unknown:?}"),
        )
        .hint(format!("`pollux status {name}` shows its nodes and proxies")));
    }
    all.retain(|process, _| only.is_empty() || only.contains(&process.as_str()));
    if all.len() > PROCESSES_MAX {
        return Err(invalid(format!("{name} has more than {PROCESSES_MAX} nodes and proxies"))
            .hint("choose some of them with --process"));
    }
    Ok(all)
}

/// Reads `node-1:512,proxy-2:80`. The cursor of an answer without any offset is one comma.
fn offsets(cursor: &str) -> Option<BTreeMap<String, u64>> {
    let offset = |part: &str| {
        let (process, offset) = part.split_once(':')?;
        Some((process.to_owned(), offset.parse().ok()?))
    };
    cursor.split(',').filter(|part| !part.is_empty()).map(offset).collect()
}

pub(super) async fn show(
    State(app): State<App>,
    Path(name): Path<String>,
    Query(wanted): Query<Wanted>,
) -> Result<Json<Logs>, Failure> {
    check_capability(&app, Capability::Logs, "logs")?;
    let lines = Some(wanted.lines.unwrap_or(LINES_DEFAULT)).filter(|it| *it <= LOG_LINES_MAX);
    let lines = lines.ok_or_else(|| invalid(format!("lines: 0 to {LOG_LINES_MAX}")))?;
    let mut offsets = offsets(&wanted.after).ok_or_else(|| invalid("after: not a cursor"))?;
    let hosts = app.controller.with(|state, _, _| processes(state, &name, &wanted.process))??;
    offsets.retain(|process, _| hosts.contains_key(process));
    let mut questions = BTreeMap::<&String, LogQuestion>::new();
    for (process, host) in &hosts {
        let question = questions.entry(host).or_insert_with(|| LogQuestion {
            number: hash_seed(),
            offsets: BTreeMap::new(),
            // A process that has begun since the last request is shown from its start.
            lines: if wanted.after.is_empty() { lines } else { LOG_LINES_MAX },
            bytes_max: BYTES_MAX / hosts.len() as u64,
        });
        question.offsets.insert(process.clone(), offsets.get(process).copied());
    }
    let ask = async |(host, question): (&String, LogQuestion)| {
        let is_silent = app.controller.with(|state, observed, now| {
            observed.host_silent_ms(host, now) >= state.timing.host_silent_ms
        });
        let answer = if is_silent.unwrap_or(true) {
            None
        } else {
            app.log_questions.ask(host, question).await
        };
        answer.ok_or_else(|| host.clone())
    };
    let (mut parts, mut silent_hosts) = (BTreeMap::new(), Vec::new());
    for answer in join_all(questions.into_iter().map(ask)).await {
        match answer {
            Ok(answer) => parts.extend(answer.parts),
            Err(host) => silent_hosts.push(host),
        }
    }
    offsets.extend(parts.iter().map(|(process, part)| (process.clone(), part.end)));
    let mut merged = merge(&parts, &hosts);
    if wanted.after.is_empty() {
        merged.drain(..merged.len().saturating_sub(lines));
    }
    let cursor =
        Vec::from_iter(offsets.iter().map(|(process, offset)| format!("{process}:{offset}")));
    let cursor = if cursor.is_empty() { ",".to_owned() } else { cursor.join(",") };
    Ok(Json(Logs { lines: merged, cursor, silent_hosts }))
}

/// Sorts by the time with which a line begins. A line without a time, as of a panic, stays with the line before it.
fn merge(parts: &BTreeMap<String, LogPart>, hosts: &BTreeMap<String, String>) -> Vec<LogLine> {
    let mut all = Vec::new();
    for (process, part) in parts {
        let (Some(host), mut time) = (hosts.get(process), "") else { continue };
        for text in part.text.lines() {
            let word = text.split(' ').next().filter(|it| it.starts_with('2') && it.ends_with('Z'));
            time = word.unwrap_or(time);
            all.push((
                time,
                LogLine { process: process.clone(), host: host.clone(), text: text.to_owned() },
            ));
        }
    }
    all.sort_by_key(|(time, _)| *time);
    all.into_iter().map(|(_, line)| line).collect()
}

/// Receives the answer of an agent.
pub(super) async fn hear(
    State(app): State<App>,
    Path(host): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<()>, Failure> {
    let answer: LogAnswer = parse(&body)?;
    check_machine(&app, &host, machine_of(&headers))?;
    app.log_questions.hear(host, answer);
    Ok(Json(()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_in_the_order_of_their_times() {
        let logs = [
            ("node-1", "2027-01-01T00:00:01Z a\npanicked\n2027-01-01T00:00:03Z c\n"),
            ("node-2", "2027-01-01T00:00:02Z b\n"),
        ];
        let parts =
            logs.map(|(process, text)| (process.into(), LogPart { text: text.into(), end: 0 }));
        let hosts = logs.map(|(process, _)| (process.into(), "h".into()));
        let lines = merge(&parts.into(), &hosts.into());
        let ends = String::from_iter(lines.iter().filter_map(|line| line.text.chars().last()));
        assert_eq!(ends, "adbc");
    }
}
