//! `pollux upgrade`: begin, status, finish, back, and the maintenance window.

use std::path::Path;

use anyhow::{Result, bail};
use api::client::{Client, ClientError};
use api::{
    ErrorCode, MaintenanceWindow, NEVER, PROGRAM_PART_BYTES, ProgramReport, Sha256, UpgradeRequest,
    UpgradeStage, UpgradeStatus, routes,
};

use super::connection::connect;
use super::{package, watch};
use crate::args::upgrade::{Upgrade, UpgradeCommand};
use crate::moment::span;
use crate::out::{Trouble, say, say_json, table, trimmed, utc};

pub(crate) async fn upgrade(args: &Upgrade) -> Result<()> {
    let client = connect(&args.at)?;
    let command = match (&args.command, &args.to) {
        (None, Some(path)) => return begin(&client, args, path).await,
        (Some(command), None) => command,
        _ => bail!(Trouble::usage("give either --to or a command", "see `pollux upgrade --help`")),
    };
    match command {
        UpgradeCommand::Status { json: true } => say_json(&status(&client).await?),
        UpgradeCommand::Status { json: false } => show(&client).await?,
        UpgradeCommand::Finish => {
            client.call(routes::FINISH_UPGRADE, &[], &()).await?;
            say("the upgrade is finished, and the features of the new program are on");
        }
        UpgradeCommand::Back => {
            let job = client.call(routes::UPGRADE_BACK, &[], &()).await?;
            watch::operation(&client, job.id, false).await?;
            if status(&client).await?.stage == Some(UpgradeStage::Trial) {
                let text = "the upgrade was complete before it could be stopped";
                bail!(Trouble::new(text, "run `pollux upgrade back` again"));
            }
            say("all processes run their previous program");
        }
        UpgradeCommand::Window { schedule, length } => {
            let window = MaintenanceWindow { schedule: schedule.clone(), seconds: *length };
            let removes = ["never", NEVER].iter().any(|it| schedule.eq_ignore_ascii_case(it));
            let changed = match removes {
                true => client.call(routes::REMOVE_WINDOW, &[], &()).await,
                false => client.call(routes::SET_WINDOW, &[], &window).await,
            };
            say(window_text(changed?.window.as_ref()));
        }
    }
    Ok(())
}

async fn status(client: &Client) -> Result<UpgradeStatus, ClientError> {
    client.call(routes::UPGRADE_STATUS, &[], &()).await
}

async fn begin(client: &Client, args: &Upgrade, path: &Path) -> Result<()> {
    let program = package::program_in(path, args.sha256.as_ref())?;
    let sha256 = programs::sha256_of(program.as_slice())?;
    say(format_args!("the program has the SHA-256 {}", sha256.as_str()));
    // This request also finds the leader for the upload.
    match status(client).await {
        Err(error) if error.code() == Some(ErrorCode::NotFound) => bail!(Trouble::new(
            "the cluster runs a version without `pollux upgrade`",
            "upgrade host by host this time: see \"By hand\" in `pollux help upgrade`",
        )),
        found => drop(found?),
    }
    upload(client, &sha256, &program).await?;
    let request = UpgradeRequest {
        sha256,
        finish_after_seconds: args.finish_after,
        timeout_seconds: args.timeout,
        force: args.force,
    };
    let asked = client.call(routes::UPGRADE, &[], &request).await;
    if args.no_wait {
        let id = asked?.id;
        say(format_args!("the upgrade has begun; `pollux operation wait {id}` follows it"));
        return Ok(());
    }
    say(watch::result::<String>(client, asked, false).await?);
    // The upgrade has succeeded, whether this advice can be given or not.
    if let Ok(status @ UpgradeStatus { stage: Some(_), .. }) = status(client).await {
        say(stage_text(&status));
    }
    Ok(())
}

async fn upload(client: &Client, sha256: &Sha256, program: &[u8]) -> Result<(), ClientError> {
    for (offset, part) in (0..).step_by(PROGRAM_PART_BYTES).zip(program.chunks(PROGRAM_PART_BYTES))
    {
        match client.upload_program(sha256, offset, part).await {
            // The leader takes no uploads, but may have the program installed. If not, the upgrade gives the reason.
            Err(error) if error.code() == Some(ErrorCode::Conflict) => break,
            sent => sent?,
        }
    }
    Ok(())
}

async fn show(client: &Client) -> Result<(), ClientError> {
    let status = status(client).await?;
    say(stage_text(&status));
    if let Some(id) = status.operation {
        let newest = client.operation(id).await?;
        let details = match (newest.error, newest.ended_ms) {
            (Some(error), _) => error.message,
            (None, Some(at)) => format!("done at {}", utc(at.0)),
            (None, None) => format!("{} %, {}", newest.percent, newest.doing),
        };
        say(format_args!("operation {id}, {}: {details}", newest.description));
    }
    say(window_text(status.window.as_ref()));
    let mut table = table(&["PROCESS", "VERSION", "PROGRAM", "NOTES"]);
    for service in &status.services {
        let (name, report) = (service.name.as_str(), service.report.as_ref());
        let Some(report) = report else {
            table.add_row([name, "-", "-", "does not report"]);
            continue;
        };
        let program = report.running.as_ref().map_or("installed", Sha256::short);
        table.add_row([name, &report.version, program, &notes(report)]);
    }
    say(format_args!("\n{}", trimmed(&table)));
    Ok(())
}

fn stage_text(status: &UpgradeStatus) -> String {
    let summary = status.summary.as_deref().unwrap_or("no upgrade is open");
    match status.finish_ms {
        Some(at) => format!("{summary}\nthe upgrade finishes by itself at {}", utc(at.0)),
        None => summary.to_owned(),
    }
}

fn window_text(window: Option<&MaintenanceWindow>) -> String {
    let times = window.map(|it| format!("'{}' (UTC), for {}", it.schedule, span(it.seconds)));
    format!("maintenance window: {}", times.as_deref().unwrap_or("none"))
}

fn notes(report: &ProgramReport) -> String {
    let outdated = Vec::from_iter(report.outdated.iter().cloned()).join(", ");
    let notes = [
        Some(report.details.clone()).filter(|details| !details.is_empty()),
        (!outdated.is_empty()).then(|| format!("still to restart: {outdated}")),
        report.waiting.as_ref().map(|program| format!("{program} is installed")),
        report.installed_only.then(|| "accepts only installed programs".to_owned()),
    ];
    Vec::from_iter(notes.into_iter().flatten()).join("; ")
}
