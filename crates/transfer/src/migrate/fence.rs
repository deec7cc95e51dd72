//! Stops and admits the writers of the old server, and disconnects former processes of the migration.
//!
//! A former process may have been frozen in the middle of its work. Each process connects first and confirms its order
//! afterwards. So a former process is either disconnected here, or fails to confirm.

use remote::{Connection, fence};

use super::Halt;
use super::server::{Layout, Server, at};
use super::side::Master;

/// Works on every master that answers, and returns the first failure. `confirm` fails unless the order is the newest.
pub(super) fn apply(
    server: &Server,
    layout: &Layout,
    wanted: Option<bool>,
    confirm: &dyn Fn() -> Result<(), Halt>,
) -> Result<(), Halt> {
    let apply_to = |address: &str| {
        let mut connection = server.connect(address)?;
        confirm()?;
        apply_one(&mut connection, &server.client_name, wanted).map_err(|why| match is_refusal(&why) {
            true => Halt::Refused(format!(
                "{address} refuses CONFIG SET {}, which stops its writers: {why:.80}. Stop them yourself, and say --writers-stopped",
                fence::SETTING
            )),
            false => Halt::Failed(at(address)(why)),
        })
    };
    let results = Vec::from_iter(layout.masters.iter().map(|(address, _)| apply_to(address)));
    // A replica may have been fenced as a master. A replica that does not answer must not stop the migration.
    for replica in layout.replicas.iter().filter(|_| wanted == Some(false)) {
        if let Err(halt) = apply_to(replica) {
            tracing::info!(replica, ?halt, "the replica may still have a fence");
        }
    }
    results.into_iter().collect()
}

fn apply_one(
    connection: &mut Connection,
    own_name: &str,
    wanted: Option<bool>,
) -> Result<(), String> {
    let prefix = own_name.trim_end_matches(|it| it != ':');
    disconnect(connection, "name", |name| name.starts_with(prefix) && name != own_name)?;
    let Some(wanted) = wanted else { return Ok(()) };
    match fence::set(connection, wanted) {
        // A server that refuses CONFIG was never fenced.
        Err(why) if !wanted && is_refusal(&why) => Ok(()),
        // A blocked client would pop the elements that the way back writes. Before Redis 6, an open transaction would run.
        Ok(()) if wanted => disconnect(connection, "flags", |flags| flags.contains(['b', 'x'])),
        result => result,
    }
}

/// In Redis 5 and in early releases of Redis 6, scripts write in spite of the fence (redis/redis#10160).
pub(super) fn check_scripts(master: &mut Master) -> Result<(), Halt> {
    if master.info.major_version() >= 7
        || !master.connection.ask(&["INFO", "commandstats"])?.concat().contains("cmdstat_eval")
    {
        return Ok(());
    }
    match master.call(&["EVAL", "return redis.pcall('PERSIST', 'pollux-migration-check')", "0"]) {
        Err(why) if why.contains("NOREPLICAS") => Ok(()),
        _ => Err(Halt::Refused(format!(
            "{} runs scripts, whose writes this version of Redis cannot refuse. Stop the writers yourself, and say --writers-stopped",
            master.address
        ))),
    }
}

fn is_refusal(why: &str) -> bool {
    why.starts_with("ERR") || why.starts_with("NOPERM") || why == fence::UNKNOWN
}

/// Closes the clients with a matching field in CLIENT LIST, if the server allows that.
fn disconnect(
    connection: &mut Connection,
    name: &str,
    matches: impl Fn(&str) -> bool,
) -> Result<(), String> {
    for client in connection.list(&["CLIENT", "LIST"])?.concat().lines() {
        let field =
            |name: &str| client.split(' ').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
        if let Some(id) = field("id").filter(|_| field(name).is_some_and(&matches)) {
            connection.call(&["CLIENT", "KILL", "ID", id])?;
        }
    }
    Ok(())
}
