//! `pollux host`: the machines of the cluster.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use api::{
    ChangeHost, CreateInvite, HostStatus, HostWord, InviteStatus, Invited, Settings, Status,
};
use base::NodeId;

use super::connection::{connect, unreachable};
use crate::args;
use crate::out::{Trouble, say, say_json, table, trimmed, utc};

/// Between two looks at a host that is being drained.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Data of deleted instances that other hosts have, too, goes within this.
const SPARE_GONE: Duration = Duration::from_secs(10);

pub(crate) async fn host(command: args::Host) -> Result<()> {
    match command {
        args::Host::Invite { at, expires, hosts, json } => {
            let client = connect(&at.dir)?;
            let invited = client.invite(&CreateInvite { seconds: expires, hosts }).await;
            let invited = invited.map_err(|error| unreachable(&at.dir, error))?;
            if json {
                say_json(&invited);
            } else {
                say(invitation(&invited));
            }
        }
        args::Host::Invitations { at, json } => {
            let invites = connect(&at.dir)?.invites().await;
            let invites = invites.map_err(|error| unreachable(&at.dir, error))?;
            if json {
                say_json(&invites);
            } else {
                say(invites_text(&invites));
            }
        }
        args::Host::Uninvite { token, at } => {
            // The whole token may be given as well; its secret part is not needed.
            let id = token.split('.').next().unwrap_or_default();
            let left = connect(&at.dir)?.withdraw_invite(id).await;
            let left = left.map_err(|error| unreachable(&at.dir, error))?;
            say(format_args!("nobody joins with token {id}... any more; {} are open", left.len()));
        }
        args::Host::List { at, json } => {
            let hosts = connect(&at.dir)?.hosts().await;
            let hosts = hosts.map_err(|error| unreachable(&at.dir, error))?;
            if json {
                say_json(&hosts);
            } else {
                say(hosts_text(&hosts));
            }
        }
        args::Host::Drain { name, at, no_wait } => drain(&at, &name, no_wait).await?,
        args::Host::Undrain { name, at } => {
            let request = ChangeHost { draining: Some(false) };
            let changed = connect(&at.dir)?.change_host(&name, &request).await;
            let host = changed.map_err(|error| unreachable(&at.dir, error))?;
            say(format_args!("host {name} takes nodes again; it has {}", list(&host.nodes)));
        }
        args::Host::Remove { name, at, lost } => {
            let removed = connect(&at.dir)?.remove_host(&name, lost).await;
            let host = removed.map_err(|error| unreachable(&at.dir, error))?;
            say(format_args!("host {name} is removed"));
            warn_of_backups(&host);
            if !host.nodes.is_empty() {
                say(format_args!("given up with it: {}; see `pollux status`", list(&host.nodes)));
            }
        }
        args::Host::ReplaceAfter { seconds, at } => {
            let settings = Settings { replace_after_seconds: Some(seconds), ..Settings::default() };
            let set = connect(&at.dir)?.set(&settings).await;
            set.map_err(|error| unreachable(&at.dir, error))?;
            say(format_args!(
                "replicas on a host that is silent for {seconds} s are replaced on other hosts"
            ));
        }
    }
    Ok(())
}

/// Orders it, and shows how far it is until the host is empty.
async fn drain(at: &args::At, name: &str, no_wait: bool) -> Result<()> {
    let client = connect(&at.dir)?;
    let request = ChangeHost { draining: Some(true) };
    let changed = client.change_host(name, &request).await;
    let mut host = changed.map_err(|error| unreachable(&at.dir, error))?;
    warn_of_backups(&host);
    let (mut said, mut emptied): (String, Option<Instant>) = (String::new(), None);
    loop {
        let status = client.status().await.map_err(|error| unreachable(&at.dir, error))?;
        let news = progress(&host, &status);
        if news != said {
            say(&news);
            said = news;
        }
        if no_wait || host.state == HostWord::Drained {
            return Ok(());
        }
        if has_deleted_alone(&host) {
            if emptied.get_or_insert_with(Instant::now).elapsed() > SPARE_GONE {
                bail!(only_deleted(&host));
            }
        } else {
            emptied = None;
        }
        tokio::time::sleep(LOOK_EVERY).await;
        let hosts = client.hosts().await.map_err(|error| unreachable(&at.dir, error))?;
        let Some(found) = hosts.into_iter().find(|host| host.name == name) else {
            bail!("host {name} was removed meanwhile");
        };
        host = found;
    }
}

fn warn_of_backups(host: &HostStatus) {
    if let Some(warning) = &host.backups_warning {
        say(format_args!("warning: {warning}"));
    }
}

/// Nothing is left there but data of deleted instances.
fn has_deleted_alone(host: &HostStatus) -> bool {
    let HostStatus { nodes, retired, proxies, deleted, .. } = host;
    nodes.is_empty() && retired.is_empty() && proxies.is_empty() && !deleted.is_empty()
}

/// A person has to say what becomes of it: no other host has it.
fn only_deleted(host: &HostStatus) -> Trouble {
    let (name, deleted) = (&host.name, host.deleted.join(", "));
    let first = host.deleted.first().map_or("", String::as_str);
    Trouble::new(
        format!(
            "host {name} still has data of deleted instances that is on no other host: {deleted}"
        ),
        format!(
            "`pollux instance delete {first} --deleted --yes` removes it for good, `pollux instance undelete {first}` brings the instance back"
        ),
    )
}

/// What is left on a host that is being drained, and what it waits for.
fn progress(host: &HostStatus, status: &Status) -> String {
    if host.state == HostWord::Drained {
        return format!(
            "host {0} is empty; `pollux host remove {0}` takes it out of the cluster",
            host.name
        );
    }
    let mut text = format!("host {} still has {}", host.name, list(&host.nodes));
    if !host.masters.is_empty() {
        text.push_str(&format!(" (master: {})", list(&host.masters)));
    }
    if !host.proxies.is_empty() {
        text.push_str(&format!("; proxies: {}", host.proxies.len()));
    }
    if !host.retired.is_empty() {
        text.push_str(&format!("; removes {}", list(&host.retired)));
    }
    if !host.deleted.is_empty() {
        text.push_str(&format!("; deleted instances: {}", host.deleted.join(", ")));
    }
    let shards = status.instances.iter().flat_map(|instance| &instance.shards);
    for shard in shards.filter(|shard| shard.nodes.iter().any(|node| host.nodes.contains(&node.id)))
    {
        let syncing = shard.nodes.iter().filter(|node| !node.in_sync && node.host != host.name);
        for node in syncing {
            // Percents in tens, so that a line is worth reading.
            let percent = node.phase_percent / 10 * 10;
            text.push_str(&format!(
                "; {} on {} is {}, {percent} %",
                node.id, node.host, node.state
            ));
        }
        if let Some(concern) = &shard.placement {
            text.push_str(&format!("; {}: {concern}", shard.id));
        }
    }
    text
}

fn list(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    if names.is_empty() { "no nodes".to_owned() } else { names.join(", ") }
}

fn hosts_text(hosts: &[HostStatus]) -> String {
    let mut table = table(&[
        "HOST", "STATE", "ZONE", "REGION", "ADDRESS", "NODES", "MASTERS", "PROXIES", "HEARD",
    ]);
    let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
    for host in hosts {
        table.add_row([
            host.name.clone(),
            host.state.to_string(),
            or_dash(&host.place.zone),
            or_dash(&host.place.region),
            host.place.address.map_or("-".to_owned(), |address| address.to_string()),
            host.nodes.len().to_string(),
            host.masters.len().to_string(),
            host.proxies.len().to_string(),
            match host.silent_ms {
                Some(ms) if ms < 2_000 => "now".to_owned(),
                Some(ms) => format!("{} s ago", ms / 1000),
                None => "not yet".to_owned(),
            },
        ]);
    }
    trimmed(&table)
}

fn invites_text(invites: &[InviteStatus]) -> String {
    if invites.is_empty() {
        return "no invitations are open; make one with `pollux host invite`".into();
    }
    let mut table = table(&["TOKEN", "EXPIRES", "HOSTS", "JOINED"]);
    for invite in invites {
        table.add_row([
            format!("{}...", invite.id),
            utc(invite.expires_at_ms.0),
            match invite.hosts {
                Some(hosts) => format!("{} of {hosts}", invite.joined.len()),
                None => "any number".to_owned(),
            },
            invite.joined.join(", "),
        ]);
    }
    format!("{}\nwithdraw one with `pollux host uninvite TOKEN`", trimmed(&table))
}

/// What to do on the other host.
fn invitation(invited: &Invited) -> String {
    let server = invited.config_servers.first().map_or("ADDRESS", String::as_str);
    let mut text = format!(
        "on {}, until {}:\n  pollux agent --join {server} --token {}\n\
         with --zone ZONE if there are several: nodes of a shard are kept apart by zone and host",
        match invited.hosts {
            Some(1) => "the new host".to_owned(),
            Some(hosts) => format!("up to {hosts} new hosts"),
            None => "each new host".to_owned(),
        },
        utc(invited.expires_at_ms.0),
        invited.token
    );
    let is_loopback = |address: &String| {
        address.parse::<std::net::SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
    };
    if invited.config_servers.iter().all(is_loopback) {
        text.push_str(
            "\nnote: the config servers listen on this machine alone; for others, found the cluster with \
             `pollux up --listen IP`",
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use api::Token;
    use base::UnixMs;

    use super::*;

    #[test]
    fn data_of_deleted_instances_is_left_to_a_person() {
        let check = |nodes: &[&str], deleted: &[&str], expect: bool| {
            let host = serde_json::json!({
                "name": "b", "silent_ms": 0, "agent_pid": 1, "nodes": nodes, "deleted": deleted
            });
            let host: HostStatus = serde_json::from_value(host).unwrap();
            assert_eq!(has_deleted_alone(&host), expect, "{nodes:?} {deleted:?}");
            host
        };
        check(&["node-1"], &["shop"], false);
        check(&[], &[], false);
        let trouble = only_deleted(&check(&[], &["shop"], true));
        assert!(trouble.remedy.contains("delete shop --deleted"), "{trouble}");
    }

    #[test]
    fn an_invitation_is_a_command_to_paste() {
        let mut invited = Invited {
            token: Token::of([1; 20]),
            expires_at_ms: UnixMs(0),
            hosts: Some(10),
            config_servers: vec!["10.0.0.1:7379".into()],
        };
        let text = invitation(&invited);
        let command = format!("pollux agent --join 10.0.0.1:7379 --token {}", invited.token);
        assert!(text.contains(&command) && !text.contains("note"), "{text}");
        assert!(text.contains("up to 10 new hosts"), "{text}");
        invited.config_servers = vec!["127.0.0.1:1".into()];
        assert!(invitation(&invited).contains("--listen"));
    }
}
