//! `pollux health`: one word for scripts, with an exit status for each.
//!
//! Without a leader of the config servers nobody knows how the instances are. Then their endpoints are asked: a master goes on as long as its
//! replicas hear it.

use anyhow::Result;
use api::client::{Client, ClientError};
use api::{ClusterStatus, Health, HealthWord, majority};
use control::probe::serves;
use planner::status::health::report;

use super::connection::{DIAGNOSIS_WAIT, connect};
use crate::args;
use crate::out::{Trouble, show, with_causes};

/// Ends the process: each state has an exit status of its own.
pub(crate) async fn health(args: &args::Health) -> Result<()> {
    let health = match look(args).await {
        Ok(health) => health,
        // A cluster that does not answer counts as down.
        Err(error) => Health {
            live: false,
            ready: false,
            leader: None,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            state: HealthWord::Down,
            problems: vec![with_causes(&super::with_advice(&args.at, error))],
            instances: Vec::new(),
        },
    };
    show(args.at.json, &health, text(&health));
    std::process::exit(health.state.exit_status().into());
}

/// Why there is no status. Where config servers answer, they lack a leader.
pub(super) async fn why_unknown(client: &Client, error: ClientError) -> anyhow::Error {
    match client.cluster().await {
        // A server without a vote holds no election, so it goes on naming a leader that is lost.
        Ok(servers) if servers.leader.is_none() || majority::losses_left(&servers).is_none() => {
            leaderless(&servers).into()
        }
        Ok(_) | Err(_) => error.into(),
    }
}

pub(super) fn no_instance(name: &str) -> Trouble {
    Trouble::new(format!("there is no instance {name:?}"), "`pollux instance list` shows them")
}

fn leaderless(servers: &ClusterStatus) -> Trouble {
    Trouble::new(
        "the config servers have no leader: masters go on, but nobody takes over when one fails",
        majority::way_out(servers),
    )
}

async fn look(args: &args::Health) -> Result<Health> {
    let client = connect(&args.at)?.patient(DIAGNOSIS_WAIT);
    let name = args.name.as_deref();
    let status = client.status().await;
    let servers = client.cluster().await;
    let leader = servers.iter().flat_map(|servers| &servers.members).find(|server| server.leader);
    let leader = leader.map(|server| server.address.clone());
    match status {
        Ok(status) => {
            let found =
                report(&status, name).ok_or_else(|| no_instance(name.unwrap_or_default()))?;
            Ok(Health {
                live: true,
                ready: true,
                leader,
                version: env!("CARGO_PKG_VERSION").to_owned(),
                state: found.state,
                problems: found.problems,
                instances: found.instances,
            })
        }
        Err(error) => {
            let Ok(servers) = servers else { return Err(error.into()) };
            for server in &servers.members {
                if let Ok(health) = client.health(&server.address).await {
                    return Ok(ask_endpoints(health, name).await);
                }
            }
            Err(error.into())
        }
    }
}

/// Asks the endpoints themselves which instances are served, as the config servers cannot tell.
async fn ask_endpoints(mut health: Health, name: Option<&str>) -> Health {
    health.instances.retain(|instance| name.is_none_or(|name| name == instance.name));
    for instance in &mut health.instances {
        instance.state = HealthWord::Down;
        for endpoint in &instance.endpoints {
            if serves(endpoint).await {
                instance.state = HealthWord::Look;
            }
        }
        if instance.state == HealthWord::Down {
            let at = instance.endpoints.join(", ");
            health.problems.push(format!("instance {}: nobody answers at {at}", instance.name));
        }
    }
    let worst = health.instances.iter().map(|instance| instance.state).max();
    health.state = worst.unwrap_or(HealthWord::Down);
    health
}

fn text(health: &Health) -> String {
    let mut lines = vec![match health.live {
        true => health.state.to_string(),
        // Masters go on without config servers.
        false => "cannot tell whether clients are served".to_owned(),
    }];
    lines.extend(health.problems.iter().map(|problem| format!("- {problem}")));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_of_the_config_servers_says_nothing_of_the_clients() {
        let health = |live: bool| Health {
            live,
            ready: false,
            leader: None,
            version: String::new(),
            state: HealthWord::Down,
            problems: vec!["no answer".to_owned()],
            instances: Vec::new(),
        };
        assert_eq!(text(&health(true)), "does not serve\n- no answer");
        assert!(text(&health(false)).starts_with("cannot tell"));
    }
}
