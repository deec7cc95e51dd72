//! SENTINEL and INFO, in the formats that clients and exporters read.
//!
//! A server whose state is unconfirmed reports every master as down and gives no address, so that the client asks the
//! next server. Fields like "time since the last PING" show the age of the last confirmation, because this server does
//! not ping each node.

use std::fmt::Write as _;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::clock;
use base::number::parse_i64;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::command::{is_asked_for, text, unknown_subcommand};
use super::session::Session;
use super::{Sentinel, failover};
use crate::freshness::{AGE_MAX, Freshness};
use crate::view::{Master, Replica, master, masters};

const NO_SUCH_MASTER: ErrorReply = ErrorReply::new("ERR No such master with that name");
const BY_REST: ErrorReply = ErrorReply::new(
    "ERR the instances of Pollux are what is monitored: see `pollux instance --help` to create, change and delete them",
);
const NO_OPTIONS: ErrorReply =
    ErrorReply::new("ERR Only SENTINEL CONFIG GET <option> / SET <option> <value> are supported.");
const FIXED: ErrorReply = ErrorReply::new(
    "ERR the options of the Sentinel port are fixed when `pollux up` creates the cluster",
);

/// Subcommands with the number of words of a request; negative: this number or more.
const SUBCOMMANDS: [(&str, i8); 23] = [
    ("ckquorum", 3),
    ("config", -3),
    ("debug", -2),
    ("failover", 3),
    ("flushconfig", 2),
    ("get-master-addr-by-name", 3),
    ("help", 2),
    ("info-cache", -3),
    ("is-master-down-by-addr", 6),
    ("master", 3),
    ("masters", 2),
    ("monitor", 6),
    ("myid", 2),
    ("pending-scripts", 2),
    ("remove", 3),
    ("replicas", 3),
    ("reset", 3),
    ("sentinels", 3),
    ("set", -5),
    ("simulate-failure", -3),
    ("slaves", 3),
    // Added in Redis 7; no known client sends these.
    ("announce", -3),
    ("reconfigure", -3),
];

const HELP: &[&str] = &[
    "SENTINEL <subcommand> [<argument> ...], with one of these, where <name> names an instance:",
    "CKQUORUM <name>",
    "    Whether enough config servers are in touch to change a master.",
    "CONFIG GET <pattern>",
    "    Options of the Sentinel port.",
    "FAILOVER <name>",
    "    Move the master to its best replica, without loss.",
    "GET-MASTER-ADDR-BY-NAME <name>",
    "    IP and port at which the master is found.",
    "IS-MASTER-DOWN-BY-ADDR <ip> <port> <epoch> <runid>",
    "    Whether no master is found at this address.",
    "MASTER <name>",
    "    State of one instance.",
    "MASTERS",
    "    State of all instances.",
    "MYID",
    "    Id of this config server.",
    "REPLICAS <name>",
    "    Replicas that can be read from, with their state.",
    "SENTINELS <name>",
    "    The other config servers.",
    "HELP",
    "    This text.",
];

pub(super) async fn execute(
    session: &Session,
    sentinel: &Sentinel,
    args: &[&[u8]],
    reply: &mut ReplyWriter<'_>,
) -> Result<(), ErrorReply> {
    let known = SUBCOMMANDS.iter().find(|(name, _)| args[1].eq_ignore_ascii_case(name.as_bytes()));
    let Some((subcommand, arity)) = known else {
        return Err(unknown_subcommand("sentinel", args[1]));
    };
    let bound = usize::from(arity.unsigned_abs());
    if if *arity < 0 { args.len() < bound } else { args.len() != bound } {
        return Err(ErrorReply::wrong_arity(&format!("sentinel|{subcommand}")));
    }
    let request = Request { session, sentinel, freshness: sentinel.freshness() };
    match *subcommand {
        "masters" => {
            let masters = masters_for(sentinel, session);
            reply.array(masters.len());
            masters.iter().for_each(|master| request.master(master, reply));
        }
        "master" => request.master(&request.named(args[2])?, reply),
        "replicas" | "slaves" => {
            let master = request.named(args[2])?;
            reply.array(master.replicas.len());
            master.replicas.iter().for_each(|replica| request.replica(&master, replica, reply));
        }
        "sentinels" => {
            request.named(args[2])?;
            request.sentinels(reply);
        }
        "get-master-addr-by-name" => match request.named(args[2]) {
            Ok(master) if request.is_up(&master) => {
                reply.array(2);
                reply.bulk(master.address.ip.as_bytes());
                reply.bulk(master.address.port.to_string().as_bytes());
            }
            Ok(_) | Err(_) => reply.null_array(),
        },
        "is-master-down-by-addr" => request.is_master_down(args, reply)?,
        "ckquorum" => {
            request.named(args[2])?;
            request.check_quorum(reply)?;
        }
        "failover" => {
            failover::start(session, sentinel, &request.named(args[2])?).await?;
            reply.ok();
        }
        "myid" => reply.bulk(sentinel.server_id(sentinel.own_id).as_bytes()),
        // There is nothing to reset: each reply is built from the current state.
        "reset" => {
            let masters = masters_for(sentinel, session);
            reply.count(masters.iter().filter(|m| is_asked_for(&args[2..], &m.name)).count());
        }
        "config" => config(args, reply)?,
        // Raft has already written the configuration.
        "flushconfig" => reply.ok(),
        "pending-scripts" | "info-cache" => reply.array(0),
        "remove" | "set" => {
            request.named(args[2])?;
            return Err(BY_REST);
        }
        "monitor" => return Err(BY_REST),
        "help" => {
            reply.array(HELP.len());
            HELP.iter().for_each(|line| reply.simple(line));
        }
        other => {
            let text = format!("ERR SENTINEL {} has no meaning here", other.to_ascii_uppercase());
            return Err(text.into());
        }
    }
    Ok(())
}

/// All instances, each with the address for this client.
fn masters_for(sentinel: &Sentinel, session: &Session) -> Vec<Master> {
    let masters = masters(&sentinel.state(), session.viewer()).into_iter();
    masters.map(|master| master.for_client(session.peer.ip())).collect()
}

/// One request, with the freshness of the state at its start.
struct Request<'a> {
    session: &'a Session,
    sentinel: &'a Sentinel,
    freshness: Freshness,
}

impl Request<'_> {
    fn named(&self, name: &[u8]) -> Result<Master, ErrorReply> {
        let name = std::str::from_utf8(name).map_err(|_| NO_SUCH_MASTER)?;
        let master = master(&self.sentinel.state(), name, self.session.viewer());
        Ok(master.ok_or(NO_SUCH_MASTER)?.for_client(self.session.peer.ip()))
    }

    fn is_up(&self, master: &Master) -> bool {
        master.node.is_some() && self.freshness.knows(&master.name)
    }

    /// Milliseconds since the state was last confirmed.
    fn age_ms(&self) -> u128 {
        let lost = self.freshness.lost_for().map(|lost| lost + AGE_MAX);
        self.freshness.age().or(lost).unwrap_or_default().as_millis()
    }

    fn others(&self) -> usize {
        self.sentinel.server.members().len().saturating_sub(1)
    }

    /// How long something has been down, ms.
    fn down_ms(&self, since: Option<u64>) -> u128 {
        match (self.freshness.lost_for(), since) {
            (Some(lost), _) => lost.as_millis(),
            (None, Some(since)) => u128::from(clock::unix_ms().0.saturating_sub(since)),
            (None, None) => 0,
        }
    }

    fn master(&self, master: &Master, reply: &mut ReplyWriter<'_>) {
        let (is_up, age) = (self.is_up(master), self.age_ms());
        let mut flags =
            if is_up { "master" } else { "s_down,o_down,master,disconnected" }.to_owned();
        if master.is_moving {
            flags += ",failover_in_progress";
        }
        let mut fields = Fields::new(&master.name, &master.address.ip, master.address.port);
        fields.add("runid", self.sentinel.node_id(master.node));
        fields.add("flags", flags);
        fields.link(is_up, age);
        if !is_up {
            let down_ms = self.down_ms(master.down_since);
            fields.add("s-down-time", down_ms);
            fields.add("o-down-time", down_ms);
        }
        let timing = self.sentinel.state().timing;
        fields.add("down-after-milliseconds", timing.hung_ms);
        fields.add("info-refresh", age);
        fields.add("role-reported", "master");
        fields.add("role-reported-time", self.sentinel.begun.elapsed().as_millis());
        fields.add("config-epoch", master.epoch);
        fields.add("num-slaves", master.replicas.len());
        fields.add("num-other-sentinels", self.others());
        fields.add("quorum", self.sentinel.quorum());
        fields.add("failover-timeout", timing.gather_ms + timing.host_silent_ms);
        fields.add("parallel-syncs", 1);
        fields.write(reply);
    }

    fn replica(&self, master: &Master, replica: &Replica, reply: &mut ReplyWriter<'_>) {
        let is_up = !replica.is_down && self.freshness.age().is_some();
        let age = self.age_ms();
        let mut fields = Fields::new(&replica.name(), &replica.address.ip, replica.address.port);
        fields.add("runid", self.sentinel.node_id(Some(replica.node)));
        fields.add("flags", if is_up { "slave" } else { "s_down,slave,disconnected" });
        fields.link(is_up, age);
        if !is_up {
            fields.add("s-down-time", self.down_ms(None));
        }
        fields.add("down-after-milliseconds", self.sentinel.state().timing.hung_ms);
        fields.add("info-refresh", age);
        fields.add("role-reported", "slave");
        fields.add("role-reported-time", self.sentinel.begun.elapsed().as_millis());
        fields.add("master-link-down-time", 0);
        fields.add("master-link-status", if is_up { "ok" } else { "err" });
        fields.add("master-host", &master.address.ip);
        fields.add("master-port", master.address.port);
        fields.add("slave-priority", replica.priority);
        // Only the leader knows the position of a replica in the log.
        fields.add("slave-repl-offset", 0);
        fields.add("replica-announced", 1);
        fields.write(reply);
    }

    fn sentinels(&self, reply: &mut ReplyWriter<'_>) {
        let own_id = self.sentinel.own_id;
        let addresses = self.sentinel.addresses();
        let others: Vec<_> = addresses.iter().filter(|(id, _)| **id != own_id).collect();
        reply.array(others.len());
        for (id, address) in others {
            let answered = self.freshness.answered(*id);
            let run_id = self.sentinel.server_id(*id);
            let ip = match address.ip().is_unspecified() {
                true => self.session.here.clone(),
                false => crate::view::plain(address.ip()),
            };
            let age = answered.unwrap_or(self.sentinel.begun.elapsed()).as_millis();
            let mut fields = Fields::new(&run_id, &ip, address.port());
            fields.add("runid", &run_id);
            fields.add(
                "flags",
                if answered.is_some() { "sentinel" } else { "s_down,sentinel,disconnected" },
            );
            fields.link(answered.is_some(), age);
            if answered.is_none() {
                fields.add("s-down-time", age);
            }
            fields.add("down-after-milliseconds", self.sentinel.state().timing.hung_ms);
            fields.add("last-hello-message", age);
            fields.add("voted-leader", "?");
            fields.add("voted-leader-epoch", 0);
            fields.write(reply);
        }
    }

    /// Reports a master as down only if the state is confirmed. Never gives a vote.
    fn is_master_down(
        &self,
        args: &[&[u8]],
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), ErrorReply> {
        let numbers = (parse_i64(args[3]), parse_i64(args[4]));
        let (Some(port), Some(_)) = numbers else { return Err(ErrorReply::NOT_AN_INTEGER) };
        let ip = text(args[2]);
        let masters = masters_for(self.sentinel, self.session);
        let at =
            |master: &&Master| master.address.ip == ip && i64::from(master.address.port) == port;
        let is_down = self.freshness.age().is_some()
            && masters.iter().find(at).is_some_and(|master| master.node.is_none());
        reply.array(3);
        reply.integer(is_down.into());
        reply.bulk(b"*");
        reply.integer(0);
        Ok(())
    }

    fn usable(&self) -> usize {
        let members = self.sentinel.server.members();
        let others = members.keys().filter(|id| **id != self.sentinel.own_id);
        1 + others.filter(|id| self.freshness.answered(**id).is_some()).count()
    }

    fn check_quorum(&self, reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
        let usable = self.usable();
        if usable >= self.sentinel.quorum() && self.freshness.age().is_some() {
            reply.simple(&format!(
                "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
            ));
            return Ok(());
        }
        Err(ErrorReply::from(format!(
            "NOQUORUM {usable} usable Sentinels. Not enough available Sentinels to reach the majority and authorize a \
             failover"
        )))
    }
}

/// Name and value pairs: a map, or in RESP2 a flat array.
struct Fields(Vec<(&'static str, String)>);

impl Fields {
    fn new(name: &str, ip: &str, port: u16) -> Fields {
        Fields(vec![("name", name.into()), ("ip", ip.into()), ("port", port.to_string())])
    }

    #[expect(
        clippy::needless_pass_by_value,
        reason = "numbers and texts alike, without a sign before each"
    )]
    fn add(&mut self, name: &'static str, value: impl ToString) {
        self.0.push((name, value.to_string()));
    }

    /// The ping fields of a master or replica, with the last confirmation of the state as the last reply.
    fn link(&mut self, is_up: bool, age_ms: u128) {
        self.add("link-pending-commands", 0);
        self.add("link-refcount", 1);
        self.add("last-ping-sent", if is_up { 0 } else { age_ms });
        self.add("last-ok-ping-reply", age_ms);
        self.add("last-ping-reply", age_ms);
    }

    fn write(&self, reply: &mut ReplyWriter<'_>) {
        reply.map(self.0.len());
        for (name, value) in &self.0 {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        }
    }
}

/// The options of redis-sentinel, with the values that apply here.
const OPTIONS: [(&str, &str); 6] = [
    ("resolve-hostnames", "no"),
    ("announce-hostnames", "no"),
    ("announce-ip", ""),
    ("announce-port", "0"),
    ("sentinel-user", ""),
    ("sentinel-pass", ""),
];

fn config(args: &[&[u8]], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    if args[2].eq_ignore_ascii_case(b"get") && args.len() > 3 {
        let asked = || OPTIONS.iter().filter(|(name, _)| is_asked_for(&args[3..], name));
        reply.map(asked().count());
        for (name, value) in asked() {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        }
        return Ok(());
    }
    if args[2].eq_ignore_ascii_case(b"set") && args.len() > 4 {
        let is_known = OPTIONS.iter().any(|(name, _)| is_asked_for(&args[3..4], name));
        let name = text(args[3]);
        let unknown = || format!("ERR Invalid argument '{name}' to SENTINEL CONFIG SET").into();
        return Err(if is_known { FIXED } else { unknown() });
    }
    Err(NO_OPTIONS)
}

/// The requested sections of INFO, or all sections if none is named.
pub(super) fn info(sentinel: &Sentinel, session: &Session, asked: &[&[u8]]) -> String {
    type Section = fn(&Sentinel, &Session) -> String;
    let sections: [(&str, Section); 4] = [
        ("Server", server_info),
        ("Clients", |sentinel, _| {
            let clients = sentinel.clients().len();
            format!("connected_clients:{clients}\r\nmaxclients:{}\r\n", super::CLIENTS_COUNT_MAX)
        }),
        ("Stats", |sentinel, _| {
            let connections = sentinel.clients_made.load(Ordering::Relaxed);
            let commands = sentinel.commands.load(Ordering::Relaxed);
            format!(
                "total_connections_received:{connections}\r\ntotal_commands_processed:{commands}\r\n"
            )
        }),
        ("Sentinel", sentinel_info),
    ];
    let is_all = |word: &&[u8]| {
        [&b"all"[..], b"default", b"everything"].iter().any(|all| word.eq_ignore_ascii_case(all))
    };
    let wants_all = asked.is_empty() || asked.iter().any(is_all);
    let mut text = String::new();
    for (name, section) in sections {
        let is_asked = asked.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
        if wants_all || is_asked {
            let gap = if text.is_empty() { "" } else { "\r\n" };
            let _ = write!(text, "{gap}# {name}\r\n{}", section(sentinel, session));
        }
    }
    text
}

fn server_info(sentinel: &Sentinel, _: &Session) -> String {
    let port =
        sentinel.options.addresses.get(&sentinel.own_id).map_or(0, std::net::SocketAddr::port);
    let uptime = sentinel.begun.elapsed().as_secs();
    format!(
        "redis_version:{}\r\npollux_version:{}\r\nredis_mode:sentinel\r\narch_bits:{}\r\nprocess_id:{}\r\n\
         run_id:{}\r\ntcp_port:{port}\r\nuptime_in_seconds:{uptime}\r\nuptime_in_days:{}\r\n",
        base::RedisVersion::BASELINE,
        env!("CARGO_PKG_VERSION"),
        usize::BITS,
        std::process::id(),
        sentinel.server_id(sentinel.own_id),
        uptime / 86_400,
    )
}

/// One line for each instance, as exporters expect. TILT is Sentinel's word for a server that distrusts its own state.
fn sentinel_info(sentinel: &Sentinel, session: &Session) -> String {
    let (freshness, masters) = (sentinel.freshness(), masters_for(sentinel, session));
    let lost = freshness.lost_for().map(|lost: Duration| lost.as_secs());
    let since = lost.map_or("-1".to_owned(), |seconds| seconds.to_string());
    let mut text = format!(
        "sentinel_masters:{}\r\nsentinel_tilt:{}\r\nsentinel_tilt_since_seconds:{since}\r\n\
         sentinel_running_scripts:0\r\nsentinel_scripts_queue_length:0\r\nsentinel_simulate_failure_flags:0\r\n",
        masters.len(),
        u8::from(lost.is_some()),
    );
    let sentinels = sentinel.server.members().len();
    for (index, master) in masters.iter().enumerate() {
        let status = if master.node.is_some() && lost.is_none() { "ok" } else { "odown" };
        let Master { name, address, replicas, .. } = master;
        let _ = write!(
            text,
            "master{index}:name={name},status={status},address={}:{},slaves={},sentinels={sentinels}\r\n",
            address.ip,
            address.port,
            replicas.len(),
        );
    }
    text
}
