//! Hosts that are far apart. The delay comes from `wirefilter` of VDE, because many kernels lack `netem`.
//!
//! ```text
//!   host 0: eth0 (tap) --- vde_switch --- wirefilter --+
//!   host 1: eth0 (tap) --- vde_switch --- wirefilter --+-- vde_switch
//! ```
//!
//! These programs run in the namespaces of the hosts, so the guard of the network ends them.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::{Network, card, ip};
use crate::wait::{DEADLINE, within};

const POLL: Duration = Duration::from_millis(10);

impl Network {
    /// Like [`Network::make`], with this round trip between any two hosts.
    pub fn distant(hosts: usize, round_trip: Duration) -> Result<Network, String> {
        let (mut network, _) = Network::guarded(hosts, false)?;
        let add: Vec<String> = network.spaces.iter().map(|it| format!("netns add {it}")).collect();
        ip(&[], &add).map_err(|why| format!("cannot make network namespaces: {why}"))?;
        let hub = network.switch(0, "hub", &[])?;
        // A round trip passes each of two wires twice.
        let delay_ms = (round_trip.as_secs_f64() * 250.0).to_string();
        for host in 0..hosts {
            let switch = network.switch(host, &format!("switch-{host}"), &["--tap", "eth0"])?;
            let ends = format!("{switch}:{hub}");
            network.start_wiring(host, "wirefilter", &["-v", &ends, "-d", &delay_ms])?;
            let address = [format!("link set eth0 address {}", card(host))];
            within(DEADLINE, POLL, "the tap of a switch", || network.ip_in(host, &address).ok())
                .map_err(|error| error.to_string())?;
            network.configure(host)?;
        }
        Ok(network)
    }

    /// Starts a switch, and returns the directory of its sockets.
    fn switch(&mut self, host: usize, name: &str, options: &[&str]) -> Result<String, String> {
        let dir = self.dir.join(name).to_string_lossy().into_owned();
        self.start_wiring(host, "vde_switch", &[&["--sock", &dir], options].concat())?;
        let socket = Path::new(&dir).join("ctl");
        within(DEADLINE, POLL, "the socket of a switch", || socket.exists().then_some(()))
            .map_err(|error| error.to_string())?;
        Ok(dir)
    }

    fn start_wiring(&mut self, host: usize, program: &str, args: &[&str]) -> Result<(), String> {
        let mut command = Command::new(program);
        // Both programs end with their standard input.
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let child = self.on(host, || command.process_group(0).spawn()).map_err(|error| {
            format!("cannot start {program} (apt-get install vde-switch vde-wirefilter): {error}")
        })?;
        self.wiring.push(child);
        Ok(())
    }
}
