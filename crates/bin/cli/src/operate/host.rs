//! `pollux host`: the machines of the cluster.

use anyhow::Result;
use api::progress::{Drain, Progress, nodes_text};
use api::{
    Capacity, ChangeHost, CreateInvite, Handover, HostStatus, InviteStatus, Invited, NodeMove,
    RebalancePlan, RebalanceRequest, Settings,
};
use base::clock;
use base::text::size;

use super::connection::connect;
use super::watch;
use crate::args;
use crate::out::{say, show, table, trimmed, utc};

pub(crate) async fn host(command: args::Host) -> Result<()> {
    match command {
        args::Host::Invite { at, expires, hosts } => {
            let client = connect(&at)?;
            let invited = client.invite(&CreateInvite { seconds: expires, hosts }).await?;
            show(at.json, &invited, invitation(&invited));
        }
        args::Host::Invitations { at } => {
            let invites = connect(&at)?.invites().await?;
            show(at.json, &invites, invites_text(&invites));
        }
        args::Host::Uninvite { token, at } => {
            // The whole token may be given as well; its secret part is not needed.
            let id = token.split('.').next().unwrap_or_default();
            let left = connect(&at)?.withdraw_invite(id).await?;
            say(format_args!("nobody joins with token {id}... any more; {} are open", left.len()));
        }
        args::Host::List { at } => {
            let client = connect(&at)?;
            let hosts = client.hosts().await?;
            // An older config server does not have this route.
            let capacity = if at.json { None } else { client.capacity().await.ok() };
            let capacity = capacity.filter(|it| it.usable_bytes > 0).map(|it| capacity_text(&it));
            show(at.json, &hosts, hosts_text(&hosts) + &capacity.unwrap_or_default());
        }
        args::Host::Rebalance { at, dry_run, keep_masters, no_wait } => {
            rebalance(&at, RebalanceRequest { dry_run, keep_masters }, no_wait).await?;
        }
        args::Host::Drain { name, at, no_wait } => drain(&at, &name, no_wait).await?,
        args::Host::Undrain { name, at } => {
            let request = ChangeHost { draining: Some(false) };
            let host = connect(&at)?.change_host(&name, &request).await?;
            say(format_args!("host {name} takes nodes again; it has {}", nodes_text(&host.nodes)));
        }
        args::Host::Remove { name, at, lost } => {
            let host = connect(&at)?.remove_host(&name, lost).await?;
            say(format_args!("host {name} is removed"));
            warn_of_backups(&host);
            if !host.nodes.is_empty() {
                say(format_args!(
                    "given up with it: {}; see `pollux status`",
                    nodes_text(&host.nodes)
                ));
            }
        }
        args::Host::ReplaceAfter { seconds, at } => {
            let settings = Settings { replace_after_seconds: Some(seconds), ..Settings::default() };
            connect(&at)?.set(&settings).await?;
            say(format_args!(
                "replicas on a host that is silent for {seconds} s are replaced on other hosts"
            ));
        }
    }
    Ok(())
}

/// Orders it, and shows how far it is until the host is empty.
async fn drain(at: &args::At, name: &str, no_wait: bool) -> Result<()> {
    let client = connect(at)?;
    let api::Status { instances, sentinels, .. } = client.status().await?;
    let request = ChangeHost { draining: Some(true) };
    let host = client.change_host(name, &request).await?;
    let mut servers = sentinels.iter().filter_map(|it| it.parse::<std::net::SocketAddr>().ok());
    let is_peer = servers.any(|server| Some(server.ip()) == host.place.address);
    super::endpoint::warn_of_drain(&instances, &host, is_peer);
    warn_of_backups(&host);
    let mut drain = Drain::default();
    let mut judge = async || Ok(drain.judge(name, &client.status().await?, clock::tick()));
    if !no_wait {
        return watch::change(&client, host.operation, judge).await;
    }
    let (Progress::Waiting(_, text) | Progress::Done(text)) = judge().await??;
    say(text);
    Ok(())
}

async fn rebalance(at: &args::Query, request: RebalanceRequest, no_wait: bool) -> Result<()> {
    let client = connect(at)?;
    let plan = client.rebalance(&request).await?;
    show(at.json, &plan, plan_text(&plan, request.dry_run));
    match plan.operation {
        Some(id) if no_wait && !at.json => {
            say(format_args!("`pollux operation wait {id}` shows the progress"))
        }
        Some(id) if !no_wait => {
            let result: String = watch::until_ctrl_c(&client, id, at.json).await?;
            (!at.json).then(|| say(result));
        }
        Some(_) | None => {}
    }
    Ok(())
}

/// A dry run lists each step.
fn plan_text(plan: &RebalancePlan, is_dry: bool) -> String {
    let RebalancePlan { moves, handovers, before, after, .. } = plan;
    if moves.is_empty() && handovers.is_empty() {
        return format!("nothing to do: {before}");
    }
    let bytes = size(moves.iter().map(|it| it.data_bytes as f64).sum());
    let counts = format!(
        "nodes that move: {} ({bytes}); masters that hand over: {}",
        moves.len(),
        handovers.len()
    );
    let summary = format!("now:   {before}\nafter: {after}\n{counts}");
    if !is_dry {
        return summary;
    }
    let mut table = table(&["STEP", "INSTANCE", "SHARD", "FROM", "TO", "DATA"]);
    for NodeMove { instance, shard, node, from, to, data_bytes, is_master } in moves {
        let step = format!("move {node}{}", if *is_master { " (master)" } else { "" });
        table.add_row([&step, instance, &shard.to_string(), from, to, &size(*data_bytes as f64)]);
    }
    for Handover { instance, shard, from, to } in handovers {
        table.add_row(["hand over", instance, &shard.to_string(), from, to, "-"]);
    }
    format!("{}\n\n{summary}\nnothing was changed", trimmed(&table))
}

fn capacity_text(capacity: &Capacity) -> String {
    let [usable, promised, free] =
        [capacity.usable_bytes, capacity.promised_bytes, capacity.free_bytes]
            .map(|it| size(it as f64));
    let mut lines =
        vec![format!("\n\nmemory for nodes: {usable}, promised: {promised}, free: {free}")];
    lines.extend(
        capacity.largest_host.as_ref().map(|loss| format!("the loss of the largest host {loss}")),
    );
    lines.extend(
        capacity.largest_zone.as_ref().map(|loss| format!("the loss of the largest zone {loss}")),
    );
    lines.join("\n")
}

fn warn_of_backups(host: &HostStatus) {
    if let Some(warning) = &host.backups_warning {
        say(format_args!("warning: {warning}"));
    }
}

fn hosts_text(hosts: &[HostStatus]) -> String {
    let mut table = table(&[
        "HOST", "STATE", "ZONE", "REGION", "ADDRESS", "NODES", "MASTERS", "PROXIES", "PROMISED",
        "FREE", "HEARD",
    ]);
    let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
    for host in hosts {
        let usable = host.usable_bytes.filter(|bytes| *bytes > 0);
        table.add_row([
            host.name.clone(),
            host.state.to_string(),
            or_dash(&host.place.zone),
            or_dash(&host.place.region),
            host.place.address.map_or("-".to_owned(), |address| address.to_string()),
            host.nodes.len().to_string(),
            host.masters.len().to_string(),
            host.proxies.len().to_string(),
            usable.map_or("-".to_owned(), |it| {
                format!("{:.0} %", 100.0 * host.promised_bytes as f64 / it as f64)
            }),
            usable.map_or("-".to_owned(), |it| size(it.saturating_sub(host.promised_bytes) as f64)),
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
