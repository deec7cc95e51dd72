//! Keeps relayed connections open while the agent restarts, as in an upgrade.
//!
//! ```text
//!   agent that ends --sockets--> `pollux hold` --sockets--> next agent
//! ```
//!
//! Two agents of a host never run at once, so a small process holds the sockets in between. Nobody copies bytes meanwhile:
//! they wait in the kernel. Without a next agent the holder ends after [`HOLD_MAX`], which closes the connections.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use api::RelayTarget;
use net::{PassingListener, PassingStream};

use super::copy::BUFFER_BYTES;

const HOLD_MAX: Duration = Duration::from_secs(10);
/// Bounds each step. An agent must not wait longer than the leases of its masters last.
const STEP_MAX: Duration = Duration::from_secs(1);

/// A relayed connection that nobody copies.
#[derive(Debug)]
pub(super) struct Parked {
    /// The relayed port.
    pub(super) port: SocketAddr,
    pub(super) target: RelayTarget,
    /// To the client, and to the server.
    pub(super) sockets: [OwnedFd; 2],
    /// For each socket: the bytes that had no room in the kernel.
    pub(super) unsent: [Vec<u8>; 2],
}

/// Starts `program` as the holder, which listens at `name`, and gives it the connections.
pub(super) fn give(name: &str, program: &Path, parked: &[Parked]) -> io::Result<()> {
    let listener = OwnedFd::from(PassingListener::bind(name)?);
    let mut command = Command::new(program);
    command.arg("hold").stdin(listener).stdout(Stdio::null()).stderr(Stdio::null());
    let mut holder = command.spawn()?;
    // This process may live on, as the launcher of the next agent.
    std::thread::Builder::new().spawn(move || holder.wait())?;
    send_to(name, parked)
}

pub(super) fn send_to(name: &str, parked: &[Parked]) -> io::Result<()> {
    send(&PassingStream::connect(name, STEP_MAX)?.ok_or(io::ErrorKind::NotConnected)?, parked)
}

/// The connections that a holder has at `name`.
pub(super) fn take(name: &str) -> io::Result<Vec<Parked>> {
    Ok(PassingStream::connect(name, STEP_MAX)?.as_ref().map(receive).unwrap_or_default())
}

/// `pollux hold`: takes the connections of the first caller at `listener`, and gives them to the second caller.
pub fn hold(listener: OwnedFd) -> io::Result<()> {
    let listener = PassingListener::from(listener);
    let caller = || listener.accept(Some(HOLD_MAX))?.ok_or(io::ErrorKind::PermissionDenied.into());
    let parked = caller().map(|former: PassingStream| receive(&former))?;
    caller().and_then(|next: PassingStream| send(&next, &parked))
}

/// The next agent may be of another version. So a change of this format needs another name for the holder.
fn send(stream: &PassingStream, parked: &[Parked]) -> io::Result<()> {
    for Parked { port, target, sockets, unsent } in parked {
        stream.send(&serde_json::to_vec(&(port, target))?)?;
        for (socket, unsent) in sockets.iter().zip(unsent) {
            stream.send_socket(socket.as_fd())?;
            stream.send(unsent)?;
        }
    }
    Ok(())
}

/// The connections that arrive whole, until the stream ends.
fn receive(stream: &PassingStream) -> Vec<Parked> {
    let bytes = || stream.receive(BUFFER_BYTES as u64).ok();
    let side = || Some((stream.receive_socket().ok()??, bytes()?));
    let next = || {
        let (port, target) = serde_json::from_slice(&bytes()?).ok()?;
        let ((client, to_client), (server, to_server)) = (side()?, side()?);
        Some(Parked { port, target, sockets: [client, server], unsent: [to_client, to_server] })
    };
    std::iter::from_fn(next).collect()
}
