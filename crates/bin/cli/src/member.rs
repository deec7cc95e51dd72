//! `pollux node`: a data node, started by an agent.
//!
//! ```text
//!   <dir>/node.conf      read at the start        (written by the agent)
//!   <dir>/binlog/        the log and its checkpoints
//!   <dir>/node.address   where it listens         (written by the node, then:)
//!   <dir>/node.pid       its process
//!   <dir>/node.damage    why its data cannot be used, for the agent; gone as soon as it can
//! ```

use std::path::Path;

use anyhow::{Context as _, Result};
use node::basics::config::file;
use node::modes::member::{Member, MemberError, NodeConf};

use crate::args;
use crate::out::Trouble;
use crate::roles::{announce, begin_kept};
use crate::server::stop_on_signals;

/// Runs until `POLLUX SHUTDOWN` or SIGTERM.
pub(crate) fn run(args: &args::Node) -> Result<()> {
    begin_kept(&args.detach);
    let path = args.dir.join("node.conf");
    let directives = file::read(&path).with_context(|| path.display().to_string())?;
    let conf = NodeConf::parse(directives).with_context(|| path.display().to_string())?;
    anyhow::ensure!(
        store::dict::HashSeed::new(conf.hash_seed).install(),
        "the seed of the hash was set before node.conf was read"
    );
    let node = Member::open(&args.dir, conf).map_err(|error| tell_damage(&args.dir, error))?;
    let damage = args.dir.join(agent::DAMAGE_FILE);
    base::file::remove(&damage).with_context(|| format!("cannot remove {}", damage.display()))?;
    stop_on_signals(node.stopper())?;
    announce(&args.dir, "node", node.address())?;
    node.run()?;
    tracing::info!("stopped: everything is on disk");
    Ok(())
}

/// Leaves word of damaged data, so that the config server can decide what becomes of the node.
fn tell_damage(dir: &Path, error: MemberError) -> anyhow::Error {
    let MemberError::Open(damage) = &error else { return error.into() };
    if !damage.is_damage() {
        return error.into();
    }
    let text = damage.to_string();
    if let Err(error) = base::file::replace(&dir.join(agent::DAMAGE_FILE), text.as_bytes()) {
        tracing::error!(%error, "the agent cannot be told of the damage");
    }
    let remedy = "nothing was changed; a replica fetches everything from its master by itself; if this is the only copy, bring \
                  the directory back from a backup";
    Trouble::new(text, remedy).into()
}
