//! `pollux logs`

use std::time::Duration;

use anyhow::Result;
use api::LogLine;
use api::client::ClientError;

use super::connection::connect;
use crate::args::logs as args;
use crate::out::{say_error, try_say};

const ASK_EVERY: Duration = Duration::from_millis(500);

pub(crate) async fn logs(args: &args::Logs) -> Result<()> {
    let (client, processes) = (connect(&args.at)?, args.process.join(","));
    let (mut cursor, mut warning) = (String::new(), None);
    loop {
        let problem = match client.logs(&args.name, &cursor, args.lines.into(), &processes).await {
            Ok(logs) => {
                // The reader of a pipe may have seen enough.
                if !logs.lines.iter().all(|line| try_say(text(line, args.at.json))) {
                    return Ok(());
                }
                cursor = logs.cursor;
                let hosts = logs.silent_hosts.join(", ");
                (!hosts.is_empty())
                    .then(|| format!("the lines of host {hosts} are missing: no answer"))
            }
            Err(ClientError::Refused(refusal)) if !refusal.is_retryable() => {
                return Err(refusal.into());
            }
            Err(error) if cursor.is_empty() => return Err(error.into()),
            Err(_) => Some("waiting for the config servers".to_owned()),
        };
        if let Some(problem) = problem.as_ref().filter(|_| problem != warning) {
            say_error(format_args!("warning: {problem}"));
        }
        if !args.follow {
            return Ok(());
        }
        warning = problem;
        tokio::time::sleep(ASK_EVERY).await;
    }
}

fn text(line: &LogLine, json: bool) -> String {
    match json {
        true => serde_json::to_string(line).expect("plain data always has a JSON form"),
        false => format!("{:<8} {}", line.process, line.text),
    }
}
