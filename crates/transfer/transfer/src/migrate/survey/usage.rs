//! Finds the clients that still use the source, and checks which of the migration's commands the source refuses.
//! Changes nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use api::{OldServer, ServerUse, Survey};
use catalog::{CommandSpec, Flag};
use remote::Connection;

use super::CLIENT_NAME;
use crate::migrate::fence::ListedClient;
use crate::migrate::server::{Server, at};
use crate::migrate::side::Master;
use crate::migrate::writes;

/// The reads are counted for this long.
const WINDOW: Duration = Duration::from_millis(200);
/// At most this many client hosts are listed. Further clients are added to the last host.
const HOSTS_COUNT_MAX: usize = 1000;
/// The reads that the migration sends itself.
const OWN_READS: &str = "bf.scandump dump exists ft._list ft.aliaslist ft.info getrange hpexpiretime hscan json.get lrange \
    memory memory|usage pexpiretime pttl scan sscan type xinfo xinfo|consumers xinfo|groups xinfo|stream xpending xrange zscan";
/// These commands are only queued. They would change nothing if they ran.
const PROBES: [(&str, &[&str]); 3] = [
    ("CONFIG SET", &["CONFIG", "SET", CLIENT_NAME, "0"]),
    ("DEL", &["DEL", CLIENT_NAME]),
    ("EVAL", &["EVAL", "return 0", "0"]),
];

pub(crate) fn survey_use(spec: &OldServer) -> Result<Survey, String> {
    let mut server = Server::new(spec, CLIENT_NAME.to_owned(), Arc::default())?;
    let (layout, mut usage, mut nodes) = (server.layout()?, ServerUse::default(), Vec::new());
    for (address, _) in &layout.masters {
        usage.refused.extend(refused(server.connect(address)?).map_err(at(address))?);
        nodes.push(Master::new(address.clone(), Default::default(), server.connect(address)?));
    }
    // Clients may read from replicas, which the migration need not reach.
    let replicas = layout.replicas.iter().map_while(|it| Some((it, server.connect(it).ok()?)));
    nodes
        .extend(replicas.map(|(address, it)| Master::new(address.clone(), Default::default(), it)));
    let before = reads(&mut nodes)?;
    thread::sleep(WINDOW);
    usage.reads = u64::try_from(reads(&mut nodes)?.saturating_sub(before)).unwrap_or(0);
    for Master { address, connection, .. } in &mut nodes {
        let list = connection.list(&["CLIENT", "LIST"]).map_err(at(address))?.concat();
        usage.hides_clients |= list.is_empty();
        list.lines().for_each(|line| add_client(&mut usage, &ListedClient(line)));
    }
    Ok(Survey { usage: Some(usage), ..Survey::default() })
}

fn is_read(spec: &CommandSpec) -> bool {
    spec.has(Flag::Readonly)
}

fn reads(nodes: &mut [Master]) -> Result<i64, String> {
    let is_foreign =
        |spec: &CommandSpec| is_read(spec) && !OWN_READS.split(' ').any(|it| it == spec.name);
    let mut sum = 0_i64;
    for node in nodes {
        let statistics = writes::statistics(node)?;
        let foreign = writes::calls(&statistics).filter(|(spec, _)| spec.is_some_and(is_foreign));
        sum = foreign.map(|(_, calls)| calls).fold(sum, i64::saturating_add);
    }
    Ok(sum)
}

fn add_client(usage: &mut ServerUse, client: &ListedClient<'_>) {
    if ["pollux-migration", "sentinel-"].iter().any(|it| client.field("name").starts_with(it)) {
        return;
    }
    let hosts = match catalog::find_full(client.field("cmd").as_bytes()) {
        _ if ["sub", "psub", "ssub"].iter().any(|it| !matches!(client.field(it), "" | "0")) => {
            &mut usage.subscribers
        }
        Some(spec) if is_read(spec) => &mut usage.readers,
        _ => return,
    };
    let address = client.field("addr");
    let host = format!("{:.60}", address.rsplit_once(':').map_or(address, |(host, _)| host));
    let last = hosts.keys().next_back().filter(|_| hosts.len() >= HOSTS_COUNT_MAX).cloned();
    *hosts.entry(last.unwrap_or(host)).or_default() += 1;
}

/// The server discards the transaction when the connection closes.
fn refused(mut connection: Connection) -> Result<BTreeSet<String>, String> {
    if connection.say(&["MULTI"])? != "+OK" {
        return Ok(["MULTI".to_owned()].into());
    }
    let mut refused = BTreeSet::new();
    for (name, words) in PROBES {
        // Other refusals, such as those of a fence or for the key, do not speak of the command.
        if connection.say(words)?.contains("command") {
            refused.insert(name.to_owned());
        }
    }
    Ok(refused)
}
