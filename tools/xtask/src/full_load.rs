//! redis-benchmark in the background, as fast as it can, for as long as something else is measured.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use testkit::client::Client;

/// Ends when it is dropped.
pub(crate) struct FullLoad {
    child: Child,
    /// Asks the server how much it has done.
    client: Client,
}

impl FullLoad {
    /// `launcher`: the program and arguments that give it its place on the machine. `args`: those of redis-benchmark.
    pub(crate) fn begin(launcher: &[&str], address: SocketAddr, args: &[&str]) -> Result<FullLoad> {
        let client = Client::connect(&address.to_string())?;
        let (host, port) = (address.ip().to_string(), address.port().to_string());
        let child = Command::new(launcher[0])
            .args(&launcher[1..])
            .args(["redis-benchmark", "-h", &host, "-p", &port, "-n", "20000000", "-l", "-q"])
            .args(args)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .with_context(|| format!("{} (Debian: util-linux) is needed", launcher[0]))?;
        Ok(FullLoad { child, client })
    }

    /// Commands a second that the server runs during `work`. Fails if the load has ended: it does at an error or a lost connection.
    pub(crate) fn rate_during<T>(&mut self, work: impl FnOnce() -> T) -> Result<(f64, T)> {
        let (before, begun) = (self.commands()?, Instant::now());
        let result = work();
        let rate = (self.commands()? - before) / begun.elapsed().as_secs_f64();
        ensure!(
            self.child.try_wait()?.is_none(),
            "redis-benchmark (Debian: redis-tools) has ended"
        );
        Ok((rate, result))
    }

    fn commands(&mut self) -> Result<f64> {
        Ok(self.client.info_field("stats", "total_commands_processed")?)
    }
}

impl Drop for FullLoad {
    fn drop(&mut self) {
        // A child that is gone already is what is wanted.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
