//! Makes a master send its changes, without a snapshot.

use std::time::Instant;

use remote::Connection;
use remote::psync::{self, Answer};

use super::{EVENTS_PATTERN, EVENTS_SETTING};
use crate::migrate::backlog::Position;
use crate::migrate::server::ANSWER;
use crate::migrate::side::Master;

/// Joins the stream at `wanted` if the master still has that position, and otherwise at the end.
pub(super) fn stream(
    master: &mut Master,
    connection: &mut Connection,
    wanted: Option<&Position>,
    connect: impl Fn() -> Result<Connection, String>,
) -> Result<Position, String> {
    psync::announce(connection)?;
    if master.info.number("repl_backlog_active") == Some(0) {
        begin_stream(master, connect()?)?;
    }
    let info = master.connection.info()?;
    let wanted = wanted.filter(|it| it.is_kept_by(&info));
    let position = wanted.cloned().map_or_else(|| Position::end_of(&info), Ok)?;
    connection.send(&["PSYNC", &position.history, &(position.offset + 1).to_string()])?;
    // A master that prepares a snapshot sends empty lines first.
    connection.fill()?;
    let answer = if connection.unread()[0] == b'\n' { String::new() } else { connection.line()? };
    match Answer::of(&answer) {
        Some(Answer::Continue { id }) if id.as_ref().is_none_or(|id| *id == position.history) => {
            Ok(position)
        }
        _ if answer.starts_with('-') => Err(format!("PSYNC is refused: {answer:.160}")),
        _ => Err(
            "PSYNC does not continue the stream: raise repl-backlog-size, or migrate with --events"
                .to_owned(),
        ),
    }
}

/// A master keeps no stream until a replica asks for a snapshot. This request is withdrawn at once, so a master with
/// `repl-diskless-sync-delay` does not fork.
fn begin_stream(master: &mut Master, mut connection: Connection) -> Result<(), String> {
    psync::announce(&mut connection)?;
    connection.send(&["PSYNC", "?", "-1"])?;
    let begun = Instant::now();
    while master.connection.info()?.number("repl_backlog_active") == Some(0) {
        if connection.poll()? && connection.unread()[0] == b'-' {
            return Err(format!("PSYNC is refused: {:.160}", connection.line()?));
        }
        if begun.elapsed() > ANSWER {
            return Err("PSYNC begins no stream".to_owned());
        }
    }
    Ok(())
}

/// Switches the events on if they are off. Other classes than before would surprise the server's subscribers.
pub(super) fn events(connection: &mut Connection) -> Result<Position, String> {
    let setting = connection.ask_if_allowed(&["CONFIG", "GET", EVENTS_SETTING])?;
    if setting.is_ok_and(|it| it.get(1).is_some_and(String::is_empty)) {
        connection.ask(&["CONFIG", "SET", EVENTS_SETTING, "EA"])?;
    }
    connection.ask(&["PSUBSCRIBE", EVENTS_PATTERN]).map(|_| Position::default())
}
