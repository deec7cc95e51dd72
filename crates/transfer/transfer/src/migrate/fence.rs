//! Makes the source refuse writes (the *fence*) or accept them again, and disconnects former processes of the migration.
//!
//! A former process may have been frozen in the middle of its work. Each process connects first and confirms its order
//! afterwards. So a former process is either disconnected here, or fails to confirm.
//!
//! Replicas are fenced too, because a failover may promote them. Since Redis 2.8.10 the setting has no effect on a replica
//! (`checkGoodReplicasStatus` in replication.c).

use std::thread;

use base::RedisVersion;
use catalog::Flag;
use remote::{Connection, Info, fence};

use super::server::{Layout, Server, at};
use super::side::Master;
use super::{Halt, writes};

/// The most replicas that are contacted at once.
const THREADS_COUNT_MAX: usize = 32;
/// The longest list of servers in a warning.
const NAMED_BYTES_MAX: usize = 512;

#[derive(Clone, Copy, Debug)]
enum Action {
    Leave,
    Raise,
    /// Fails if the fence is gone.
    Keep,
    Lift,
}

/// Works on every master that answers, and returns the first failure. `confirm` fails unless the order is the newest.
/// The masters in `fenced` are not fenced again: a missing fence is the only sign that other clients have written there.
/// Returns [`api::MigrationProgress::fence_warning`].
pub(super) fn apply(
    server: &Server,
    layout: &Layout,
    wanted: Option<bool>,
    fenced: &[String],
    confirm: &dyn Fn() -> Result<(), Halt>,
) -> Result<Option<String>, Halt> {
    let (mut doubts, mut histories) = (Vec::new(), Vec::new());
    let fences_replicas = wanted == Some(true) && !layout.replicas.is_empty();
    let mut apply_to = |address: &str| {
        let mut connection = server.connect(address)?;
        confirm()?;
        if fences_replicas {
            histories.push((address.to_owned(), history(&connection.info().map_err(at(address))?)));
        }
        let action = match wanted {
            None => Action::Leave,
            Some(true) if fenced.iter().any(|it| it == address) => Action::Keep,
            Some(true) => Action::Raise,
            Some(false) => Action::Lift,
        };
        let doubt = apply_one(&mut connection, &server.client_name, action).map_err(|why| match is_refusal(&why) {
            true => Halt::Refused(format!(
                "{address} refuses CONFIG SET {}, which stops its writers: {why:.80}. Stop them yourself, and say --writers-stopped",
                fence::SETTING
            )),
            false => Halt::Failed(at(address)(why)),
        })?;
        doubts.extend(doubt.map(|why| format!("{address} ({why})")));
        Ok(())
    };
    let results = Vec::from_iter(layout.masters.iter().map(|(address, _)| apply_to(address)));
    if wanted == Some(false) {
        doubts.extend(lift_on_replicas(server, layout.clone(), confirm)?);
    }
    results.into_iter().collect::<Result<(), Halt>>()?;
    if fences_replicas {
        raise_on_replicas(server, &layout.replicas, &histories);
    }
    Ok((!doubts.is_empty()).then(|| {
        format!(
            "{} may refuse writes after a restart or a failover. If {} is 1000000 or more there, or in its redis.conf, set it back",
            base::text::shortened(&doubts.join(", "), NAMED_BYTES_MAX),
            fence::SETTING
        )
    }))
}

/// Returns why a lifted fence may remain.
fn apply_one(
    connection: &mut Connection,
    own_name: &str,
    action: Action,
) -> Result<Option<&'static str>, String> {
    let prefix = own_name.trim_end_matches(|it| it != ':');
    disconnect(connection, |it| {
        it.field("name").starts_with(prefix) && it.field("name") != own_name
    })?;
    match action {
        Action::Leave => return Ok(None),
        Action::Lift => return lift(connection),
        Action::Raise => fence::set(connection, true)?,
        Action::Keep if fence::keep(connection)? => {}
        Action::Keep => return Err("the server takes writes again".to_owned()),
    }
    // While the fence stands, no transaction can queue a write. So only a new fence must close transactions.
    let queues_run = matches!(action, Action::Raise) && runs_queued_writes(&connection.info()?);
    disconnect(connection, |it| it.is_blocked_writer() || queues_run && it.is_in_transaction())?;
    Ok(None)
}

/// Whether EXEC may run the writes that were queued before the fence. EXEC checks the fence since Redis 6.0.6
/// (`is_write_command` in server.c). [`RedisVersion`] has no patch number, so all of 6.0 counts as too old.
fn runs_queued_writes(info: &Info) -> bool {
    info.field("redis_version").and_then(RedisVersion::parse) < Some(RedisVersion::new(6, 2))
}

fn lift(connection: &mut Connection) -> Result<Option<&'static str>, String> {
    match fence::lift(connection) {
        // A server that refuses CONFIG was never fenced, unless the right was withdrawn since.
        Err(why) if is_refusal(&why) => {
            let is_fenced = fence::Setting::read(connection)?.is_ok_and(|it| it.is_fence());
            Ok(is_fenced.then_some("CONFIG SET has failed"))
        }
        is_clean => Ok((!is_clean?).then_some("CONFIG REWRITE has failed")),
    }
}

/// The ID that a master shares with its replicas. Redis before 4 has no such ID, so the master's port stands in.
fn history(info: &Info) -> String {
    let fields = ["master_replid", "master_port", "tcp_port"];
    fields.iter().find_map(|name| info.field(name)).unwrap_or_default().to_owned()
}

/// Returns at once, because the writers are stopped and a replica may hang. The threads end with the session.
/// `masters` has the address and the [`history`] of each master.
fn raise_on_replicas(server: &Server, replicas: &[String], masters: &[(String, String)]) {
    for share in replicas.chunks(replicas.len().div_ceil(THREADS_COUNT_MAX)) {
        let (server, share, masters) = (server.clone(), share.to_vec(), masters.to_vec());
        let raise = move || {
            for replica in share {
                if let Err(why) = raise_on_replica(&server, &replica, &masters) {
                    tracing::info!(replica, why, "the replica is not fenced");
                }
            }
        };
        if let Err(error) = thread::Builder::new().name("fence".to_owned()).spawn(raise) {
            tracing::warn!(%error, "some replicas are not fenced");
        }
    }
}

fn raise_on_replica(
    server: &Server,
    address: &str,
    masters: &[(String, String)],
) -> Result<(), String> {
    let mut replica = server.connect(address)?;
    let info = replica.info()?;
    if info.major_version() < 3 {
        return Err("early releases of Redis 2.8 would refuse the master's writes".to_owned());
    }
    // From this host, the address that a master names may be that of another server.
    let master = masters.iter().find(|(_, id)| info.master().is_some() && *id == history(&info));
    let (master, _) = master.ok_or("it does not follow the source")?;
    // The master's fence confirms the order: a later session lifts that fence first, and then closes `replica`.
    match fence::Setting::read(&mut server.connect(master)?)??.is_fence() {
        true => fence::set(&mut replica, true),
        false => Err("its master takes writes again".to_owned()),
    }
}

/// Returns the replicas that may keep a fence, each with the reason. Such a replica must not stop the migration.
fn lift_on_replicas(
    server: &Server,
    mut layout: Layout,
    confirm: &dyn Fn() -> Result<(), Halt>,
) -> Result<Vec<String>, Halt> {
    server.add_absent_replicas(&mut layout);
    let mut doubts = Vec::from_iter(layout.down.iter().map(|address| format!("{address} (down)")));
    for replicas in layout.replicas.chunks(THREADS_COUNT_MAX) {
        let connections = thread::scope(|scope| {
            let threads =
                Vec::from_iter(replicas.iter().map(|it| scope.spawn(|| server.connect(it))));
            Vec::from_iter(
                threads.into_iter().map(|it| it.join().expect("connecting never panics")),
            )
        });
        confirm()?;
        for (replica, connection) in replicas.iter().zip(connections) {
            let lifted =
                connection.and_then(|mut it| apply_one(&mut it, &server.client_name, Action::Lift));
            let doubt = lifted.unwrap_or_else(|why| {
                tracing::info!(replica, why, "the replica may still have a fence");
                Some("not reached")
            });
            doubts.extend(doubt.map(|why| format!("{replica} ({why})")));
        }
    }
    Ok(doubts)
}

/// In Redis 5 and in early releases of Redis 6, scripts write in spite of the fence (redis/redis#10160).
pub(super) fn check_scripts(master: &mut Master) -> Result<(), Halt> {
    if master.info.major_version() >= 7 {
        return Ok(());
    }
    let statistics = Info::from(master.connection.ask(&["INFO", "commandstats"])?.concat());
    let mut used = writes::calls(&statistics).filter(|(_, calls)| *calls > 0);
    if !used.any(|(spec, _)| spec.is_some_and(|it| it.name.starts_with("eval"))) {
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

/// A line of CLIENT LIST.
pub(super) struct ListedClient<'a>(pub(super) &'a str);

impl ListedClient<'_> {
    /// The value of the field, or an empty text if the server does not show the field.
    pub(super) fn field(&self, name: &str) -> &str {
        let mut fields = self.0.split(' ');
        fields.find_map(|it| it.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
    }

    /// Whether the client is blocked in a write, such as BLPOP. It would pop the elements that are copied back to the source.
    /// An unknown command counts as a write.
    fn is_blocked_writer(&self) -> bool {
        let command = catalog::find_full(self.field("cmd").as_bytes());
        self.field("flags").contains('b') && command.is_none_or(|it| it.has(Flag::Write))
    }

    fn is_in_transaction(&self) -> bool {
        self.field("flags").contains('x')
    }
}

/// Closes the matching clients, if the server allows that.
fn disconnect(
    connection: &mut Connection,
    matches: impl Fn(&ListedClient<'_>) -> bool,
) -> Result<(), String> {
    let list = connection.list(&["CLIENT", "LIST"])?.concat();
    for client in list.lines().map(ListedClient).filter(matches) {
        if !client.field("id").is_empty() {
            connection.call(&["CLIENT", "KILL", "ID", client.field("id")])?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use api::OldServer;
    use testkit::client::{Client, Response};
    use testkit::differential::RedisServer;
    use testkit::needs::needs;
    use testkit::wait::until;

    use super::*;

    fn old_server(redis: &RedisServer) -> (Server, Layout) {
        let spec = OldServer { addresses: vec![redis.address()], ..OldServer::default() };
        let mut server = Server::new(&spec, "test:1".to_owned(), Default::default()).unwrap();
        let layout = server.layout().unwrap();
        (server, layout)
    }

    #[test]
    fn a_fence_closes_only_the_clients_that_could_still_write() {
        let Some(redis) = needs("redis-server", RedisServer::start()) else { return };
        let (server, layout) = old_server(&redis);
        let [mut admin, mut worker, mut writer, mut reader, mut listener] =
            [(); 5].map(|()| Client::connect(&redis.address()).unwrap());
        worker.ask("BLPOP jobs 0");
        listener.ask("XREAD BLOCK 0 STREAMS news $");
        until("two blocked clients", || {
            admin.info_field::<u32>("clients", "blocked_clients").unwrap() == 2
        });
        for (client, command) in [(&mut writer, "INCR n"), (&mut reader, "EXISTS n")] {
            client.say("MULTI");
            client.say(command);
        }

        // The cutover raises the fence, and each later order keeps the fence.
        for fenced in [vec![], vec![redis.address()]] {
            assert!(apply(&server, &layout, Some(true), &fenced, &|| Ok(())).is_ok());
        }
        assert!(worker.receive().is_err());
        assert!(matches!(writer.say("EXEC"), Response::Error(why) if why.contains("NOREPLICAS")));
        assert_eq!(reader.say("EXEC"), Response::Array(vec![Response::Integer(0)]));
        admin.say("CONFIG SET min-replicas-to-write 0");
        admin.say("XADD news * f v");
        assert!(matches!(listener.hear(), Response::Array(_)));
        assert_eq!(admin.say("EXISTS n"), Response::Integer(0));
    }

    #[test]
    fn old_and_unknown_releases_run_queued_writes() {
        for (version, expect) in [("5.0.14", true), ("6.0.5", true), ("", true), ("6.2.0", false)] {
            let info = Info::from(format!("redis_version:{version}"));
            assert_eq!(runs_queued_writes(&info), expect, "{version}");
        }
    }

    #[test]
    fn a_fence_that_a_user_lifts_after_the_check_stays_lifted() {
        let Some(redis) = needs("redis-server", RedisServer::start()) else { return };
        let (server, layout) = old_server(&redis);
        let say = |line| Client::connect(&redis.address()).unwrap().say(line);
        let lift = || {
            say("CONFIG SET min-replicas-to-write 0");
            Ok(())
        };
        assert!(apply(&server, &layout, Some(true), &[], &lift).is_ok());
        assert!(matches!(say("INCR n"), Response::Error(why) if why.starts_with("NOREPLICAS")));

        let kept = apply(&server, &layout, Some(true), &[redis.address()], &lift);
        assert!(matches!(kept, Err(Halt::Failed(why)) if why.contains("takes writes again")));
        assert_eq!(say("INCR n"), Response::Integer(1));
    }
}
