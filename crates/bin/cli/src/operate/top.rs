//! `pollux top`

mod load;
mod screen;

use std::time::Duration;

use anyhow::{Result, bail};
use api::client::{Client, ClientError};
use base::clock;
use load::Loads;
use screen::Screen;
use tokio::signal::unix::{SignalKind, signal};

use super::connection::connect;
use crate::args;
use crate::out::{Trouble, show, time_of_day};

const REFRESH: Duration = Duration::from_secs(1);
/// Lines of a page that nobody cuts.
const WIDTH: usize = 200;

pub(crate) async fn top(args: args::Top) -> Result<()> {
    let args::Top { name, at, once, json } = args;
    let (client, only) = (connect(&at)?, name.as_deref());
    let status = client.status().await?;
    if let Some(name) = only
        && status.instances.iter().all(|instance| instance.name != name)
    {
        let remedy = "`pollux instance list` shows all";
        bail!(Trouble::new(format!("there is no instance {name}"), remedy));
    }
    let screen = if once || json { None } else { Screen::open() };
    if let Some(screen) = screen {
        // A page is worth nothing when the next one is due.
        return watch(&client.patient(Duration::ZERO), only, screen).await;
    }
    let loads = look(&client, only).await?;
    show(json, &loads, loads.lines(WIDTH).join("\n"));
    Ok(())
}

async fn look(client: &Client, only: Option<&str>) -> Result<Loads, ClientError> {
    let (status, latest) = tokio::try_join!(client.status(), client.latest_metrics())?;
    Ok(Loads::new(&status, &latest, only))
}

/// Shows a new page each second, until somebody has seen enough.
async fn watch(client: &Client, only: Option<&str>, mut screen: Screen) -> Result<()> {
    let (mut terminate, mut hangup) =
        (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
    let mut loads = Loads::default();
    loop {
        let looked = tokio::select! {
            looked = look(client, only) => looked,
            () = screen.left() => return Ok(()),
            _ = terminate.recv() => return Ok(()),
            _ = hangup.recv() => return Ok(()),
        };
        let time = time_of_day(clock::unix_ms().0);
        let title = match looked {
            Ok(new) => {
                loads = new;
                format!("{} UTC, q ends", &time[..8])
            }
            // What was known stays on the page.
            Err(error) => format!("{} UTC: {error}", &time[..8]),
        };
        let (width, _) = Screen::size();
        let title = title.chars().take(width).collect();
        let lines: Vec<String> =
            [title, String::new()].into_iter().chain(loads.lines(width)).collect();
        screen.show(&lines, |line| line.starts_with("INSTANCE") || line.starts_with("PROCESS"));
        tokio::select! {
            () = tokio::time::sleep(REFRESH) => {}
            () = screen.left() => return Ok(()),
            _ = terminate.recv() => return Ok(()),
            _ = hangup.recv() => return Ok(()),
        }
    }
}
