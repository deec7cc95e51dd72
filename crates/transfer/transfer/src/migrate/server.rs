//! Finds the masters of the source, and connects to them.

use std::collections::BTreeMap;
use std::net::ToSocketAddrs as _;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::{LOGIN_REFUSED, OldServer, ServerTls};
use base::SlotSet;
use net::{TlsConnector, TlsError, TlsOptions};
use remote::{ClusterNode, Connection, Info, Login, Signals, host_seen_from};
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs;
use rustls_platform_verifier::BuilderVerifierExt as _;
use wire::resp::response::Response;

const CONNECT: Duration = Duration::from_secs(3);
/// A server may be busy with a long command of another client.
pub(super) const ANSWER: Duration = Duration::from_secs(30);
/// The longest chain of replicas.
const CHAIN_COUNT_MAX: usize = 8;
const MASTERS_COUNT_MAX: usize = 1024;
/// The reply of CLUSTER SLOTS: ranges, a range, a node, its other names.
const SLOTS_DEPTH_MAX: usize = 4;

/// The nodes of the source, each as `host:port`.
#[derive(Clone, Debug, Default)]
pub(super) struct Layout {
    /// Sorted. A master without slots is included, because slots may move there.
    pub(super) masters: Vec<(String, SlotSet)>,
    pub(super) replicas: Vec<String>,
    /// Nodes without slots that the cluster or the Sentinels do not reach.
    pub(super) down: Vec<String>,
    pub(super) is_cluster: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Server {
    /// The address that answered last comes first in each list.
    pub(super) spec: OldServer,
    login: Login,
    /// What [`Login::log_in_by_word`] has found.
    is_word_a_user: OnceLock<bool>,
    /// The name of the connections in CLIENT LIST.
    pub(super) client_name: String,
    pub(super) signals: Arc<Signals>,
}

impl Server {
    pub(super) fn new(
        spec: &OldServer,
        client_name: String,
        signals: Arc<Signals>,
    ) -> Result<Server, String> {
        let tls = spec.tls.as_ref().map(connector).transpose()?;
        // Clusters and Sentinels name their nodes by IP address. Their certificates have the name that the user gave.
        let given = spec.sentinels.first().or(spec.addresses.first());
        let given = given.filter(|_| spec.tls.as_ref().is_some_and(|tls| tls.ca_file.is_none()));
        let tls_name = given.map(|it| OldServer::split(it)).transpose()?.map(|it| it.0.to_owned());
        let (user, password) = (spec.user.clone(), spec.password.clone());
        let login = Login { tls, tls_name, user, password, timeout: CONNECT, ..Login::default() };
        Ok(Server {
            spec: spec.clone(),
            login,
            is_word_a_user: OnceLock::new(),
            client_name,
            signals,
        })
    }

    fn login(&self, address: &str) -> Result<Login, String> {
        let (host, port) = OldServer::split(address)?;
        Ok(Login { host: host.to_owned(), port, ..self.login.clone() })
    }

    pub(super) fn connect(&self, address: &str) -> Result<Connection, String> {
        let open = || {
            let login = self.login(address)?;
            let mut connection = login.connect(&self.signals)?;
            let is_word = !login.user.is_empty() && login.user == login.password;
            let logged_in = match self.is_word_a_user.get() {
                None if is_word => login
                    .log_in_by_word(&mut connection, LOGIN_REFUSED)
                    .map(|it| _ = self.is_word_a_user.set(it)),
                Some(false) => Login { user: String::new(), ..login.clone() }
                    .log_in(&mut connection, LOGIN_REFUSED),
                Some(true) | None => login.log_in(&mut connection, LOGIN_REFUSED),
            };
            match logged_in {
                // For a server without a password, the single word of `rediss://NAME@host` is a user.
                Err(why) if login.tls.is_some() && why.contains("without any password") => {}
                logged_in => logged_in?,
            }
            // A server may refuse both commands.
            connection.call(&["CLIENT", "SETNAME", &self.client_name])?;
            connection.call(&["CLIENT", "NO-TOUCH", "ON"])?;
            connection.set_timeout(ANSWER).map(|()| connection)
        };
        open().map_err(at(address))
    }

    /// Sends a password only if the Sentinel asks for one.
    pub(super) fn connect_sentinel(&self, address: &str) -> Result<Connection, String> {
        let mut login = self.login(address)?;
        if !self.spec.sentinel_password.is_empty() {
            (login.user, login.password) = (String::new(), self.spec.sentinel_password.clone());
        }
        let mut connection = login.connect(&self.signals)?;
        if connection.say(&["PING"])?.starts_with("-NOAUTH") {
            login.log_in(&mut connection, LOGIN_REFUSED)?;
        }
        Ok(connection)
    }

    /// Asks the Sentinels. If none answers, asks the known addresses.
    pub(super) fn layout(&mut self) -> Result<Layout, String> {
        for index in 0..self.spec.sentinels.len() {
            if let Ok(master) = self.ask_sentinel(&self.spec.sentinels[index]) {
                self.spec.sentinels.swap(0, index);
                return self.layout_from(&master);
            }
        }
        let mut failure = None;
        for index in 0..self.spec.addresses.len() {
            match self.layout_from(&self.spec.addresses[index]) {
                Ok(layout) => {
                    self.spec.addresses.swap(0, index);
                    return Ok(layout);
                }
                Err(why) => _ = failure.get_or_insert(why),
            }
        }
        Err(failure.unwrap_or_else(|| "no Sentinel names a master".to_owned()))
    }

    /// Adds the replicas that only the Sentinels know, because they are not connected to the master at present.
    pub(super) fn add_absent_replicas(&self, layout: &mut Layout) {
        let Some(sentinel) = self.spec.sentinels.first() else { return };
        let question = ["SENTINEL", "SLAVES", &self.spec.master_name];
        let reply = self.connect_sentinel(sentinel).and_then(|mut it| it.call(&question));
        let Ok(Response::Array(replicas)) = reply else { return };
        for replica in &replicas {
            let [host, port, flags] = ["ip", "port", "flags"].map(|field| {
                String::from_utf8_lossy(
                    replica.get(field).and_then(Response::as_bytes).unwrap_or_default(),
                )
            });
            let address = address_seen_from(sentinel, &host, &port);
            match flags.contains("s_down") {
                _ if port == "0" || layout.replicas.contains(&address) => {}
                true => layout.down.push(address),
                false => layout.replicas.push(address),
            }
        }
    }

    fn ask_sentinel(&self, sentinel: &str) -> Result<String, String> {
        let question = ["SENTINEL", "get-master-addr-by-name", &self.spec.master_name];
        match &self.connect_sentinel(sentinel)?.ask(&question)?[..] {
            [host, port] => Ok(address_seen_from(sentinel, host, port)),
            _ => Err("the Sentinel does not know this master".to_owned()),
        }
    }

    /// Follows a replica to its master.
    fn layout_from(&self, address: &str) -> Result<Layout, String> {
        let (mut address, mut history) = (address.to_owned(), None::<String>);
        for _ in 0..CHAIN_COUNT_MAX {
            let mut connection = self.connect(&address)?;
            let info = connection.info().map_err(at(&address))?;
            if info.is_cluster() {
                let nodes = connection.ask(&["CLUSTER", "NODES"]).map_err(at(&address))?;
                connection.data_limits.depth_max = SLOTS_DEPTH_MAX;
                let slots = connection.call(&["CLUSTER", "SLOTS"]).map_err(at(&address))?;
                let resolves = |host: &str| (host, 0).to_socket_addrs().is_ok();
                return cluster(&address, &nodes.concat(), &slots, resolves).map_err(at(&address));
            }
            // From this host, the address that a replica names may be that of another server.
            if history.is_some() && history.as_deref() != info.field("master_replid") {
                return Err(format!("{address} has another history than its replica"));
            }
            let Some((host, port)) = info.master() else {
                let replicas = replicas(&address, &info);
                return Ok(Layout {
                    masters: vec![(address, SlotSet::all())],
                    replicas,
                    ..Layout::default()
                });
            };
            history = info.field("master_replid").map(str::to_owned);
            address = address_seen_from(&address, &host, port);
        }
        Err(format!("no master was found after {CHAIN_COUNT_MAX} replicas"))
    }
}

/// Prefixes an error message with the server's address, unless the message already contains that address.
pub(super) fn at(address: &str) -> impl Fn(String) -> String {
    move |why| if why.contains(address) { why } else { format!("{address}: {why}") }
}

/// The address that the server at `reporter` means.
pub(super) fn address_seen_from(
    reporter: &str,
    host: &str,
    port: impl std::fmt::Display,
) -> String {
    let reporter = OldServer::split(reporter).map_or("", |(host, _)| host);
    format!("{}:{port}", host_seen_from(reporter, host))
}

pub(super) fn replicas(master: &str, info: &Info) -> Vec<String> {
    let address = |(_, line)| {
        let port = Info::part(line, "port")
            .filter(|port| *port != "0" && Info::part(line, "state") == Some("online"))?;
        Some(address_seen_from(master, Info::part(line, "ip")?, port))
    };
    info.fields().filter(|(name, _)| name.starts_with("slave")).filter_map(address).collect()
}

/// The host and the port that CLUSTER SLOTS gives to clients, by the ID of the node. An empty host is that of the reporter.
fn endpoints(slots: &Response) -> BTreeMap<&str, (&str, u16)> {
    fn items(reply: &Response) -> &[Response] {
        if let Response::Array(items) = reply { items } else { &[] }
    }
    fn endpoint(node: &Response) -> Option<(&str, (&str, u16))> {
        let [host, Response::Integer(port), id, ..] = items(node) else { return None };
        let [host, id] =
            [host, id].map(|it| str::from_utf8(it.as_bytes().unwrap_or_default()).ok());
        // A question mark stands for a name that was not announced.
        Some((id?, (host.filter(|it| *it != "?")?, u16::try_from(*port).ok()?)))
    }
    items(slots).iter().flat_map(items).filter_map(endpoint).collect()
}

/// Uses the addresses that clients use, unless this host cannot resolve the announced names.
fn cluster(
    reporter: &str,
    nodes: &str,
    slots: &Response,
    resolves: impl Fn(&str) -> bool,
) -> Result<Layout, String> {
    let mut layout = Layout { is_cluster: true, ..Layout::default() };
    let (nodes, mut endpoints) = (ClusterNode::parse_all(nodes), endpoints(slots));
    let is_named = |node: &&ClusterNode<'_>| {
        endpoints.get(node.id).is_some_and(|(host, _)| !host.is_empty() && *host == node.hostname)
    };
    let uses_names = nodes.iter().find(is_named).map(|node| resolves(node.hostname));
    if uses_names == Some(false) {
        endpoints.clear();
    }
    for node in nodes {
        // CLUSTER SLOTS lacks the nodes that serve no slot.
        let name = Some(node.hostname).filter(|it| uses_names == Some(true) && !it.is_empty());
        let (host, port) =
            endpoints.get(node.id).copied().unwrap_or((name.unwrap_or(node.host), node.port));
        let address = address_seen_from(reporter, host, port);
        let is_down = ["fail", "fail?", "noaddr", "handshake"].iter().any(|it| node.has_flag(it));
        match node.has_flag("master") {
            _ if is_down && node.slots.is_empty() => {
                layout.down.extend((node.port != 0).then_some(address))
            }
            true => layout.masters.push((address, node.slots)),
            false => layout.replicas.push(address),
        }
    }
    if layout.masters.len() > MASTERS_COUNT_MAX {
        return Err(format!("the cluster has more than {MASTERS_COUNT_MAX} masters"));
    }
    if !has_all_slots(layout.masters.iter().map(|(_, slots)| slots)) {
        return Err("some slots of the cluster have no master".to_owned());
    }
    layout.masters.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(layout)
}

/// The sets do not overlap.
pub(super) fn has_all_slots<'a>(sets: impl Iterator<Item = &'a SlotSet>) -> bool {
    sets.map(SlotSet::len).sum::<usize>() == base::Slot::COUNT
}

fn connector(tls: &ServerTls) -> Result<TlsConnector, String> {
    let ServerTls { ca_file, cert_file: certificate_file, key_file } = tls.clone();
    if let Some(authority) = &tls.ca_file {
        let options = TlsOptions { ca_file, certificate_file, key_file, ..TlsOptions::default() };
        return TlsConnector::load(&options).map_err(|error| match error {
            TlsError::NoServerAuthorities => format!(
                "{0} has no certificate in PEM. To convert DER: openssl x509 -inform der -in {0} -out ca.pem",
                authority.display()
            ),
            TlsError::NoCertificate(_) | TlsError::Pem { .. } => format!("{error}; the file must be in PEM"),
            error => error.to_string(),
        });
    }
    let rules = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|rules| rules.with_platform_verifier());
    Ok(rules.map_err(|error| error.to_string())?.with_no_client_auth().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_of_a_cluster_have_the_addresses_that_clients_use() {
        let nodes = "a 10.0.0.1:7000@1,one master - 0 0 1 connected 0-16383\n\
                     b 10.0.0.2:7000@1,two master - 0 0 1 connected";
        let text = |text: &str| Response::Bulk(text.into());
        for (endpoint, resolves, expect) in [
            (text("one"), true, ["one:7001", "two:7000"]),
            (text("one"), false, ["10.0.0.1:7000", "10.0.0.2:7000"]),
            (text("10.0.0.1"), true, ["10.0.0.1:7001", "10.0.0.2:7000"]),
            (text("?"), true, ["10.0.0.1:7000", "10.0.0.2:7000"]),
            (Response::Null, true, ["10.0.0.2:7000", "seed:7001"]),
        ] {
            let node = Response::Array(vec![endpoint, Response::Integer(7001), text("a")]);
            let range = Response::Array(vec![Response::Integer(0), Response::Integer(16383), node]);
            let layout = cluster("seed:1", nodes, &Response::Array(vec![range]), |_| resolves);
            assert_eq!(Vec::from_iter(layout.unwrap().masters.into_iter().map(|it| it.0)), expect);
        }
    }
}
