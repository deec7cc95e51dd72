//! What the tests talk to when they start no servers themselves: new for each attempt, and gone after it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testkit::client::{Client, Response};
use testkit::cluster::Instance;
use testkit::ports::free_address;
use testkit::site::Site;
use testkit::wait::{DEADLINE, listening, try_within};

use super::Mode;

/// Parameters that let tests change and look at everything.
const OPEN: [&str; 3] =
    ["enable-protected-configs", "enable-debug-command", "enable-module-command"];
/// What an instance takes above the port of its endpoint, and more: two that start at the same time must not meet there.
const PORTS_OF_INSTANCE: usize = 8;

/// Killed, with its directory, when dropped.
pub(super) struct Server {
    pub(super) port: u16,
    /// One of them is there.
    _alone: Option<Alone>,
    _site: Option<Site>,
}

impl Server {
    pub(super) fn start(mode: Mode, program: &Path) -> Result<Server> {
        let is_redis = program.file_name().is_some_and(|name| name == "redis-server");
        match (mode, is_redis) {
            (Mode::Proxy, false) => {
                Server::of_site(program, "3", |instance| instance.endpoint.clone())
            }
            (Mode::Nodes, false) => {
                Server::of_site(program, "1", |instance| instance.masters().remove(0))
            }
            (Mode::Nodes, true) => {
                let bus = free_address().port().to_string();
                let first = ["--cluster-enabled", "yes", "--cluster-port", &bus];
                let server = Alone::start(program, &first)?;
                make_cluster(server.port)?;
                Ok(server.into())
            }
            (Mode::External | Mode::Spawn | Mode::Proxy, true) => {
                Ok(Alone::start(program, &[])?.into())
            }
            (Mode::External | Mode::Spawn, false) => {
                Ok(Alone::start(program, &["server", "--redis-version", "7.2"])?.into())
            }
        }
    }

    /// An instance of the cluster edition; `address` says where the tests find it.
    fn of_site(
        program: &Path,
        shards: &str,
        address: impl FnOnce(&Instance<'_>) -> String,
    ) -> Result<Server> {
        static CHOOSING: Mutex<()> = Mutex::new(());
        let mut site = {
            let _guard = CHOOSING.lock().expect("nobody panics while choosing ports");
            let site = Site::new(&program.to_string_lossy());
            for _ in 0..PORTS_OF_INSTANCE {
                free_address();
            }
            site
        };
        let port = site.port().to_string();
        let mut options = vec!["--edition", "cluster", "--port", &port, "--shards", shards];
        options.extend(["--proxies", "1", "--replicas", "0", "--set", "redis-version=7.2"]);
        let open = OPEN.map(|name| format!("{name}=yes"));
        options.extend(open.iter().flat_map(|parameter| ["--set", parameter]));
        site.up(&options);
        let address = address(&Instance::ready(&site, "default"));
        let port = address.rsplit_once(':').context("an address has a port")?.1.parse()?;
        Ok(Server { port, _alone: None, _site: Some(site) })
    }
}

impl From<Alone> for Server {
    fn from(server: Alone) -> Server {
        Server { port: server.port, _alone: Some(server), _site: None }
    }
}

/// Gives a redis-server all slots, and waits until it serves them.
fn make_cluster(port: u16) -> Result<()> {
    let mut client = Client::connect(&format!("127.0.0.1:{port}"))?;
    let given = client.say("CLUSTER ADDSLOTSRANGE 0 16383");
    ensure!(given == Response::Simple("OK".to_owned()), "CLUSTER ADDSLOTSRANGE: {given:?}");
    try_within(DEADLINE, Duration::from_millis(20), "a cluster that serves", || {
        let info = client.call(&[b"CLUSTER", b"INFO"])?;
        let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).into_owned();
        Ok(info.contains("cluster_state:ok").then_some(()))
    })
}

/// One server with a directory of its own.
struct Alone {
    child: Child,
    port: u16,
    dir: PathBuf,
}

impl Alone {
    fn start(program: &Path, first: &[&str]) -> Result<Alone> {
        let port = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let dir = std::env::temp_dir().join(format!("pollux-suite-server-{port}"));
        fs::create_dir_all(&dir)?;
        let log = File::create(dir.join("log"))?;
        let mut command = Command::new(program);
        command.args(first);
        command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--dir"]).arg(&dir);
        for name in OPEN {
            command.args([format!("--{name}"), "yes".to_owned()]);
        }
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        let mut server = Alone { child, port, dir };
        listening(&mut server.child, port).with_context(|| {
            let log = fs::read_to_string(server.dir.join("log")).unwrap_or_default();
            format!("{} does not start:\n{log}", program.display())
        })?;
        Ok(server)
    }
}

impl Drop for Alone {
    fn drop(&mut self) {
        // A child that is gone already is what is wanted.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.dir);
    }
}
