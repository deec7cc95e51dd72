//! How long a client waits for a PING while another one fills the server: tables grow, and the log is compacted meanwhile.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use testkit::client::Client;

use super::data::Data;
use super::load::longest_ping;
use super::subject::{PATIENCE, settle};
use crate::flags;
use crate::servers::{binary, scratch, start_pollux_anywhere, start_redis_anywhere};

const USAGE: &str = "\
usage: cargo xtask fill [--keys N] [--bin PATH]

Writes N keys of 64 bytes into an empty redis-server and an empty Pollux, both with a log, as fast as one connection can. Another
client sends a PING each millisecond. Prints its longest wait, and the longest one in an equally long time in which nothing else
happens. \"own\" is without the time in which the machine stood still.

Needs root, to tell when the machine stands still.

  --keys N      (10000000)
  --bin PATH    a pollux binary that is already built

example: cargo xtask fill --keys 1000000
";

#[expect(clippy::print_stdout, reason = "the table is what the task is asked for")]
pub(crate) fn run(root: &Path, args: &[String]) -> Result<()> {
    let told = flags::read(USAGE, args, |flags| {
        let data = Data::Keys(flags.take("--keys")?.unwrap_or(10_000_000));
        Ok((data, flags.take::<PathBuf>("--bin")?))
    })?;
    let Some((data, bin)) = told else { return Ok(()) };
    ensure!(rustix::process::geteuid().is_root(), "only root can say who comes first");
    let bin = binary(root, bin)?;
    println!(
        "| server | filled in s | longest PING ms | own | while idle | own |\n|---|---|---|---|---|---|"
    );
    for is_pollux in [false, true] {
        let scratch = scratch()?;
        let server = match is_pollux {
            true => start_pollux_anywhere(&bin, scratch.path())?,
            false => start_redis_anywhere(scratch.path())?,
        };
        let (address, begun) = (format!("127.0.0.1:{}", server.port), Instant::now());
        let mut client = Client::connect_within(&address, PATIENCE)?;
        let filling = longest_ping(&address, || data.write_all(&mut client))?;
        let took = begun.elapsed();
        settle(&address)?;
        let idle = longest_ping(&address, || {
            thread::sleep(took);
            Ok(())
        })?;
        let waits =
            filling.iter().chain(&idle).map(|wait| format!("{:.1}", wait.as_secs_f64() * 1e3));
        let waits = waits.collect::<Vec<String>>().join(" | ");
        println!("| {} | {:.1} | {waits} |", server.name, took.as_secs_f64());
    }
    Ok(())
}
