//! `pollux log list`: the files of a log directory.

use std::ops::ControlFlow;

use anyhow::Result;
use base::text::size;
use binlog::{FileEnd, FileKind, Holder, RecordFile, Survey, Visited};
use serde::Serialize;

use crate::out::{say, say_json, table, trimmed, utc};

/// A file of records, with what was found by reading it.
#[derive(Debug, Serialize)]
struct Row {
    file: String,
    kind: &'static str,
    bytes: u64,
    first_opid: u64,
    last_opid: Option<u64>,
    first_time: Option<String>,
    last_time: Option<String>,
    /// `epoch:first`, as in the manifest.
    epochs: String,
    end: String,
}

#[derive(Debug, Serialize)]
struct Image {
    file: String,
    bytes: u64,
    opid: u64,
    epoch: u64,
}

/// Somebody whom retention leaves the records behind a position.
#[derive(Debug, Serialize)]
struct Held {
    /// `checkpoint`, or `consumer`.
    by: &'static str,
    name: Option<String>,
    behind_opid: u64,
    epoch: u64,
    bytes: u64,
    has_lost_place: bool,
}

#[derive(Debug, Serialize)]
struct Listing {
    directory: String,
    in_use_by_pid: Option<u32>,
    epoch: u64,
    history: String,
    durable_opid: u64,
    discarded_ops: u64,
    files: Vec<Row>,
    checkpoints: Vec<Image>,
    held: Vec<Held>,
}

pub(super) fn run(survey: &Survey, json: bool) -> Result<()> {
    let manifest = &survey.manifest;
    let checkpoints = manifest.checkpoints.iter().map(|checkpoint| Image {
        file: checkpoint.file.clone(),
        bytes: checkpoint.bytes,
        opid: checkpoint.position.opid,
        epoch: checkpoint.position.epoch.0,
    });
    let listing = Listing {
        directory: survey.path.display().to_string(),
        in_use_by_pid: survey.held_by,
        epoch: manifest.epoch.0,
        history: manifest.history.to_string(),
        durable_opid: manifest.durable,
        discarded_ops: manifest.discards.total,
        files: survey.files.iter().map(row).collect(),
        checkpoints: checkpoints.collect(),
        held: survey.holders().into_iter().map(held).collect(),
    };
    if json {
        say_json(&listing);
        return Ok(());
    }
    show(&listing, survey);
    Ok(())
}

fn held(holder: Holder) -> Held {
    let Holder { name, position, bytes, has_lost_place } = holder;
    let by = if name.is_some() { "consumer" } else { "checkpoint" };
    Held { by, name, behind_opid: position.opid, epoch: position.epoch.0, bytes, has_lost_place }
}

fn row(file: &RecordFile) -> Row {
    let visited = file.visit(&mut |_, _| ControlFlow::Continue(()));
    let kind = match file.kind {
        FileKind::Segment => "segment",
        FileKind::Replaced => "replaced",
        FileKind::Discarded => "discarded",
    };
    let mut row = Row {
        file: file.path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        kind,
        bytes: file.bytes,
        first_opid: file.first.get(),
        last_opid: None,
        first_time: None,
        last_time: None,
        epochs: String::new(),
        end: String::new(),
    };
    match visited {
        Ok(visited) => fill(&mut row, &visited),
        Err(error) => row.end = error.to_string(),
    }
    row
}

fn fill(row: &mut Row, visited: &Visited) {
    row.last_opid = visited.last.map(base::OpId::get);
    row.first_time = visited.times.map(|(first, _)| utc(first.0));
    row.last_time = visited.times.map(|(_, last)| utc(last.0));
    let epochs = visited.masterships.iter().map(|(epoch, first)| format!("{epoch}:{first}"));
    row.epochs = epochs.collect::<Vec<_>>().join(",");
    row.end = end_text(&visited.end);
    if visited.damaged_index.is_some() {
        row.end.push_str(", its index is damaged");
    }
}

/// How a file ends, in words.
pub(super) fn end_text(end: &FileEnd) -> String {
    match end {
        FileEnd::Closed => "closed".to_owned(),
        FileEnd::Open => "open".to_owned(),
        FileEnd::Unfinished { offset, why } => {
            format!("unfinished behind byte {offset} (torn, or just being written): {why}")
        }
        FileEnd::Unread => "read in part".to_owned(),
    }
}

fn show(listing: &Listing, survey: &Survey) {
    let holder = match listing.in_use_by_pid {
        Some(pid) => format!("in use by process {pid}"),
        None => "not in use".to_owned(),
    };
    say(format_args!(
        "{}  {holder}, epoch {}, history {}, durable up to OpID {} at least, {} ops discarded ever",
        listing.directory,
        listing.epoch,
        listing.history,
        listing.durable_opid,
        listing.discarded_ops
    ));
    let mut table = table(&[
        "FILE",
        "KIND",
        "FIRST",
        "LAST",
        "FIRST TIME",
        "LAST TIME",
        "SIZE",
        "EPOCHS",
        "END",
    ]);
    for row in &listing.files {
        table.add_row([
            row.file.clone(),
            row.kind.to_owned(),
            row.first_opid.to_string(),
            row.last_opid.map_or("-".to_owned(), |opid| opid.to_string()),
            row.first_time.clone().unwrap_or_else(|| "-".to_owned()),
            row.last_time.clone().unwrap_or_else(|| "-".to_owned()),
            size(row.bytes as f64),
            row.epochs.clone(),
            row.end.clone(),
        ]);
    }
    for image in &listing.checkpoints {
        table.add_row([
            image.file.clone(),
            "checkpoint".to_owned(),
            "-".to_owned(),
            image.opid.to_string(),
            "-".to_owned(),
            "-".to_owned(),
            size(image.bytes as f64),
            image.epoch.to_string(),
            String::new(),
        ]);
    }
    say(trimmed(&table));
    for holder in survey.holders() {
        let Holder { position, bytes, .. } = &holder;
        if holder.has_lost_place {
            say(format_args!("{holder} has lost its place: the log begins after {position}"));
        } else {
            let size = size(*bytes as f64);
            say(format_args!("{holder} needs what follows {position}: {size} of segments"));
        }
    }
    for error in &survey.damaged {
        say(error);
    }
}
