//! `pollux trust`: certificates with their ends, and the change of the authority.

use std::time::Duration;

use anyhow::{Result, bail};
use api::client::Client;
use api::{ErrorCode, RotateClientCa, TrustStage, TrustStatus};
use base::{UnixMs, clock};
use tokio::time::{Instant, sleep};

use super::connection::connect;
use crate::args;
use crate::out::{Trouble, say, say_error, say_json, show, table, trimmed, utc};

const LOOK: Duration = Duration::from_millis(100);
/// The digits of a fingerprint that `pollux login` compares.
const FINGERPRINT_SHOWN: usize = ::trust::PIN_DIGITS;

pub(crate) async fn trust(command: args::Trust) -> Result<()> {
    match command {
        args::Trust::Status { at } => {
            let client = connect(&at)?;
            let status = client.trust().await?;
            if at.json {
                say_json(&status);
            } else if status.authorities.is_empty() {
                say(
                    "links of this cluster are plain: it was founded without `pollux up --encrypt`, or with `--plain`",
                );
            } else {
                say(status_text(&status, clock::unix_ms()));
            }
            Ok(())
        }
        args::Trust::Ca { at, rotate } => client_ca(&at, rotate.as_deref()).await,
        args::Trust::Rotate { at, timeout } => {
            let client = connect(&at)?;
            match client.rotate_trust().await {
                Ok(_) => say("a new authority takes the place of the old one ..."),
                Err(error) if error.code() == Some(ErrorCode::Conflict) => {
                    say("the authority is being replaced already; waiting for it ...");
                }
                Err(error) => return Err(error.into()),
            }
            wait(&client, Duration::from_secs(timeout)).await
        }
    }
}

async fn client_ca(at: &args::Query, rotate: Option<&str>) -> Result<()> {
    let client = connect(at)?;
    let ca = match rotate {
        None => client.client_ca().await?,
        Some(step) if step.eq_ignore_ascii_case("begin") => {
            let ca = client.rotate_client_ca(&RotateClientCa::Begin).await?;
            say_error(
                "give this file to all clients, and then run: pollux trust ca --rotate finish",
            );
            ca
        }
        Some(_) => client.rotate_client_ca(&RotateClientCa::Finish).await?,
    };
    if ca.pem.is_empty() && !at.json {
        bail!(Trouble::new(
            "there is no CA for clients yet, because no instance has used it",
            "`pollux instance set NAME --tls optional` switches TLS on",
        ));
    }
    show(at.json, &ca, ca.pem.trim_end());
    Ok(())
}

/// Until the old authority is dropped.
async fn wait(client: &Client, patience: Duration) -> Result<()> {
    let end = Instant::now() + patience;
    let mut told = None;
    let mut waits_for = Vec::new();
    loop {
        // The servers may be busy with their own new certificates.
        if let Ok(status) = client.trust().await {
            let stage = status.stage;
            if told.replace(stage) != Some(stage) {
                say(match stage {
                    TrustStage::Spreading => "  all processes learn to believe the new one",
                    TrustStage::Renewing => "  all processes get new certificates",
                    TrustStage::Settled => "done: the old authority counts no more",
                });
            }
            if stage == TrustStage::Settled {
                return Ok(());
            }
            waits_for = status.waits_for;
        }
        if Instant::now() > end {
            bail!(Trouble::new(
                format!("not done yet; it waits for {}", waits_for.join(", ")),
                "it goes on by itself as soon as they are there; `pollux trust status` tells",
            ));
        }
        sleep(LOOK).await;
    }
}

fn status_text(status: &TrustStatus, now: UnixMs) -> String {
    let short = |fingerprint: &str| fingerprint.chars().take(FINGERPRINT_SHOWN).collect::<String>();
    let mut authorities = table(&["AUTHORITY", "SINCE", "GOOD UNTIL", ""]);
    for authority in &status.authorities {
        authorities.add_row([
            short(&authority.fingerprint),
            day(authority.made_at),
            day(authority.expires_at),
            if authority.signs { "signs" } else { "believed" }.to_owned(),
        ]);
    }
    let mut certificates = table(&["PROCESS", "GOOD UNTIL", "LEFT", "SIGNED BY"]);
    for seen in &status.certificates {
        certificates.add_row([
            seen.name.label(),
            utc(seen.expires_at.0)[..16].replace('T', " "),
            left(seen.expires_at, now),
            short(&seen.issuer),
        ]);
    }
    let mut text = format!("{}\n\n{}", trimmed(&authorities), trimmed(&certificates));
    if status.stage != TrustStage::Settled {
        let waits_for = match status.waits_for.is_empty() {
            true => "nobody".to_owned(),
            false => status.waits_for.join(", "),
        };
        text.push_str(&format!("\n\nthe authority is being replaced; this waits for {waits_for}"));
    }
    text
}

fn day(at: UnixMs) -> String {
    utc(at.0)[..10].to_owned()
}

fn left(end: UnixMs, now: UnixMs) -> String {
    let hours = end.0.saturating_sub(now.0) / 3_600_000;
    match hours {
        0 if end <= now => "NONE".to_owned(),
        0..48 => format!("{hours} h"),
        _ => format!("{} days", hours / 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_shows_who_is_known_until_when() {
        let status: TrustStatus = serde_json::from_value(serde_json::json!({
            "stage": "renewing",
            "authorities": [
                {"fingerprint": "aa".repeat(32), "made_at": 0, "expires_at": 86_400_000, "signs": false},
                {"fingerprint": "bb".repeat(32), "made_at": 0, "expires_at": 86_400_000, "signs": true}
            ],
            "certificates": [{
                "name": "pollux://000000000000000000000000000000c1/node/3", "issuer": "aa".repeat(32),
                "issued_at": 0, "expires_at": 10_800_000, "authorities": []
            }],
            "waits_for": ["node-3"]
        }))
        .unwrap();
        let text = status_text(&status, UnixMs(0));
        let has = |words: &str| {
            text.lines().any(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") == words)
        };
        assert!(has(&format!("{} 1970-01-01 1970-01-02 signs", "b".repeat(32))), "{text}");
        assert!(has(&format!("node-3 1970-01-01 03:00 3 h {}", "a".repeat(32))), "{text}");
        assert!(text.ends_with("this waits for node-3"), "{text}");
        assert_eq!(left(UnixMs(1), UnixMs(1)), "NONE");
    }
}
