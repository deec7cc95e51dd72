//! Lets the console answer at 127.0.0.1 too. `kubectl port-forward` connects only there.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

/// The pause after a connection that the system would not accept.
const RETRY: Duration = Duration::from_millis(100);

/// Passes connections on to the config server, which limits their number. Returns at once if the port is taken.
pub(super) async fn forward(server: SocketAddr) {
    if server.ip().is_loopback() {
        return;
    }
    let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, server.port())).await else {
        return;
    };
    loop {
        let Ok((mut client, _)) = listener.accept().await else {
            tokio::time::sleep(RETRY).await;
            continue;
        };
        tokio::spawn(async move {
            copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await
        });
    }
}
