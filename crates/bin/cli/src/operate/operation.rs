//! `pollux operation`: list, show, wait and cancel.

use anyhow::{Result, bail};
use api::client::Client;
use api::{Backup, OperationState, OperationStatus, routes};
use base::text::size;
use serde_json::Value;

use super::connection::connect;
use super::watch;
use crate::args::{self, OneOperation};
use crate::out::{Trouble, say, say_json, show, table, trimmed, utc};

pub(crate) async fn operation(command: args::Operation) -> Result<()> {
    match command {
        args::Operation::List { at, instance, running } => {
            let filter = Vec::from_iter(instance.as_deref().map(|name| ("instance", name)));
            let client = connect(&at)?;
            let mut all = client.call(routes::OPERATIONS, &filter, &()).await?;
            if let Some(name) = instance.as_deref().filter(|_| all.is_empty()) {
                // The name may be mistyped.
                client.instance(name).await?;
            }
            all.retain(|operation| !running || operation.ended_ms.is_none());
            show(at.json, &all, list_text(&all));
        }
        args::Operation::Show(one) => print(&find(&connect(&one.at)?, &one).await?, one.at.json),
        args::Operation::Wait(one) => {
            let client = connect(&one.at)?;
            find(&client, &one).await?;
            let mut ended = watch::operation(&client, one.id, one.at.json).await?;
            // The error goes to standard error. Only JSON has it on standard output, too.
            let error = if one.at.json { ended.error.clone() } else { ended.error.take() };
            print(&ended, one.at.json);
            if let Some(error) = error {
                bail!(error);
            }
        }
        args::Operation::Cancel(one) => {
            let client = connect(&one.at)?;
            client.cancel_operation(one.id).await?;
            let ended = watch::operation(&client, one.id, true).await?;
            print(&ended, one.at.json);
            if ended.state != OperationState::Cancelled {
                let how = if ended.state == OperationState::Done { "was done" } else { "failed" };
                let text = format!("operation {} {how} before it could be cancelled", one.id);
                bail!(Trouble::new(text, "see `pollux status`"));
            }
        }
    }
    Ok(())
}

async fn find(client: &Client, one: &OneOperation) -> Result<OperationStatus> {
    Ok(client.operation(one.id).await?)
}

fn print(operation: &OperationStatus, json: bool) {
    if json {
        return say_json(operation);
    }
    let OperationStatus { id, description, state, by, begun_ms, .. } = operation;
    say(format_args!("operation {id}: {description}\n  state: {state}"));
    say(format_args!("  begun: {} by {by}", utc(begun_ms.0)));
    match operation.ended_ms {
        Some(at) => say(format_args!("  ended: {}", utc(at.0))),
        None => say(format_args!("  {} %: {}", operation.percent, operation.doing)),
    }
    if !operation.is_durable && operation.ended_ms.is_none() {
        say("  it ends if the leading config server changes");
    }
    if let Some(error) = &operation.error {
        say(format_args!("  {error}"));
    }
    match &operation.result {
        None | Some(Value::Null) => {}
        Some(result @ Value::Object(fields)) => {
            // The keys of a backup are counted later, by its test.
            let backup = serde_json::from_value::<Backup>(result.clone());
            let lacks_keys = backup.is_ok_and(|backup| backup.known_keys().is_none());
            for (name, value) in fields {
                match (name.as_str(), value.as_u64()) {
                    _ if value.is_null() || lacks_keys && name == "keys" => {}
                    ("at_ms", Some(ms)) => say(format_args!("  as of: {}", utc(ms))),
                    ("bytes", Some(bytes)) => say(format_args!("  size: {}", size(bytes as f64))),
                    _ => say(format_args!("  {name}: {}", plain(value))),
                }
            }
        }
        Some(result) => say(format_args!("  {}", plain(result))),
    }
}

/// Formats a value as JSON, except that a string gets no quotes.
fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn list_text(all: &[OperationStatus]) -> String {
    if all.is_empty() {
        return "no operations".to_owned();
    }
    let mut table = table(&["ID", "OPERATION", "STATE", "BEGUN", "BY", "DETAILS"]);
    for operation in all {
        let OperationStatus { id, description, state, by, percent, doing, .. } = operation;
        let details = match (&operation.error, operation.ended_ms) {
            (Some(error), _) => error.message.clone(),
            (None, Some(end)) => {
                format!("took {} s", end.0.saturating_sub(operation.begun_ms.0) / 1000)
            }
            (None, None) => format!("{percent} %: {}", doing.lines().next().unwrap_or_default()),
        };
        let begun = utc(operation.begun_ms.0);
        table.add_row([
            id.to_string(),
            description.clone(),
            state.to_string(),
            begun,
            by.clone(),
            details,
        ]);
    }
    trimmed(&table)
}
