//! redis-benchmark in the background, as fast as it can.

use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result};

/// A running redis-benchmark, which is killed on drop.
pub(super) struct FullLoad(Child);

impl FullLoad {
    /// `args` are further arguments of redis-benchmark.
    pub(super) fn begin(port: u16, args: &[&str]) -> Result<FullLoad> {
        let mut command = Command::new("nice");
        command.args(["redis-benchmark", "-p", &port.to_string(), "-n", "20000000", "-l", "-q"]);
        let child = command.args(args).stdin(Stdio::null()).stdout(Stdio::null()).spawn();
        child.map(FullLoad).context("cannot run nice")
    }
}

impl Drop for FullLoad {
    fn drop(&mut self) {
        // The child may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
