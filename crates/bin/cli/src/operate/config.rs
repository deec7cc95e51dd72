//! `pollux config list` and its relatives: the group of config servers.

use anyhow::Result;
use api::{ClusterStatus, majority};

use super::connection::connect;
use super::{restore, takeover};
use crate::args;
use crate::out::{keep_for_json, say, show, table, trimmed};

pub(crate) async fn config(command: args::Servers) -> Result<()> {
    match command {
        args::Servers::List { at } => {
            let servers = connect(&at)?.cluster().await?;
            show(at.json, &servers, servers_text(&servers));
        }
        args::Servers::Backup { file, at } => restore::backup(&file, &at).await?,
        args::Servers::Restore(args) => restore::restore(&args).await?,
        args::Servers::Takeover { yes, switch } => {
            if switch.at.json {
                keep_for_json();
            }
            takeover::take_over(&connect(&switch.at)?, "", yes, &switch).await?;
        }
        args::Servers::Remove { id, at } => {
            let servers = connect(&at)?.remove_server(id).await?;
            say(format_args!(
                "config server {id} is out of the group; end its process, and remove its directory"
            ));
            say(servers_text(&servers));
        }
    }
    Ok(())
}

fn servers_text(servers: &ClusterStatus) -> String {
    let mut table = table(&["SERVER", "ADDRESS", "STATE"]);
    for server in &servers.members {
        let state = match (server.answers(), server.leader, server.voter) {
            (false, _, _) => format!("silent for {} s", server.silent_ms.unwrap_or(0) / 1000),
            (true, true, _) => "leader".to_owned(),
            (true, false, true) => "votes".to_owned(),
            (true, false, false) => "follows".to_owned(),
        };
        let state = match server.lag_entries {
            None | Some(0) => state,
            Some(1) => format!("{state}, 1 change behind"),
            Some(lag) => format!("{state}, {lag} changes behind"),
        };
        table.add_row([server.id.to_string(), server.address.clone(), state]);
    }
    let mut text = format!("{}\n{}", trimmed(&table), majority::outlook(servers));
    if servers.members.iter().any(|server| !server.voter) {
        text.push_str(
            "\na server that only follows gets a vote when another one joins: their number must be odd",
        );
    }
    let lagging = servers.members.iter().filter(|server| server.lag_entries > Some(0));
    for server in lagging.filter(|server| server.voter && server.answers()) {
        text.push_str(&format!(
            "\nconfig server {} is catching up: until it is done, stopping another one can delay changes and failovers",
            server.id
        ));
    }
    if majority::losses_left(servers).is_none() {
        return format!("{text}\n{}", majority::way_out(servers));
    }
    for server in servers.members.iter().filter(|server| !server.answers()) {
        text.push_str(&format!(
            "\nstart config server {0} again, or replace it: `pollux config remove {0}`, then let another one join",
            server.id
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_are_told_what_the_group_survives() {
        let text = |voters: usize, others: usize| {
            let server = |id: usize| serde_json::json!({"id": id, "address": "a:1", "leader": id == 1, "voter": id <= voters});
            let members: Vec<_> = (1..=voters + others).map(server).collect();
            let json = serde_json::json!({
                "cluster": "00000000000000000000000000000001", "server": 1, "leader": 1, "term": 1,
                "members": members
            });
            servers_text(&serde_json::from_value(json).unwrap())
        };
        assert!(text(1, 0).contains("stops them"));
        assert!(text(1, 1).contains("stops them") && text(1, 1).contains("odd"));
        assert!(text(3, 0).contains("the loss of 1") && !text(3, 0).contains("odd"));
        assert!(text(5, 0).contains("the loss of 2"));
        let mut servers: ClusterStatus = serde_json::from_value(serde_json::json!({
            "cluster": "00000000000000000000000000000001", "server": 1, "leader": 1, "term": 1,
            "members": [{"id": 1, "address": "a:1", "leader": true}, {"id": 2, "address": "b:1", "leader": false},
                        {"id": 3, "address": "c:1", "leader": false, "silent_ms": 12000}]
        }))
        .unwrap();
        let told = servers_text(&servers);
        assert!(told.contains("silent for 12 s") && told.contains("config remove 3"), "{told}");
        assert!(told.contains("stops them"), "{told}");
        let mut alone = servers.clone();
        alone.members[1].silent_ms = Some(12_000);
        let told = servers_text(&alone);
        assert!(told.contains("zone failover") && !told.contains("config remove"), "{told}");
        servers.members[2].silent_ms = Some(900);
        assert!(servers_text(&servers).contains("the loss of 1"));
        assert!(!servers_text(&servers).contains("catching up"));
        servers.members[2].lag_entries = Some(12);
        let told = servers_text(&servers);
        assert!(
            told.contains("votes, 12 changes behind") && told.contains("3 is catching up"),
            "{told}"
        );
    }
}
