//! The port of the agent. Relays of other hosts call there, and so do config servers that the agent does not know.
//!
//! The config servers know the port, so `summons.port` in the agent's directory keeps it over restarts.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::Summons;
use api::client::Client;
use base::ClusterId;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::network::relay::hop;

const PORT_FILE: &str = "summons.port";
/// The longest first line.
const BYTES_MAX: u64 = 4096;
/// How long a caller may take.
const PATIENCE: Duration = Duration::from_secs(1);
/// Further callers wait in the queue of the socket.
const CALLERS_MAX: usize = 128;

/// Opens the `fixed` port, or the port that the agent of `dir` had the last time, if that port is free. `None`: no port could be opened.
pub(crate) async fn open(dir: &Path, ip: IpAddr, fixed: Option<u16>) -> Option<TcpListener> {
    let file = dir.join(PORT_FILE);
    let last = fs::read_to_string(&file).ok().and_then(|text| text.trim().parse().ok());
    let bind = async |port: u16| TcpListener::bind(SocketAddr::new(ip, port)).await;
    let listener = match bind(fixed.or(last).unwrap_or(0)).await {
        Err(_) if fixed.is_none() && last.is_some() => bind(0).await,
        first => first,
    };
    let opened = listener.and_then(|listener| Ok((listener.local_addr()?.port(), listener)));
    match opened {
        Ok((port, listener)) => {
            if last != Some(port)
                && let Err(error) = base::file::replace(&file, port.to_string().as_bytes())
            {
                tracing::warn!(%error, "the agent has another port after the next start");
            }
            Some(listener)
        }
        Err(error) => {
            tracing::warn!(%error, "neither relays nor new config servers can call this host");
            None
        }
    }
}

/// Listens until it is aborted.
pub(crate) async fn listen(
    listener: Option<TcpListener>,
    client: Arc<Client>,
    cluster: ClusterId,
    secret: Arc<str>,
) {
    let Some(listener) = listener else { return };
    let mut callers = JoinSet::new();
    loop {
        while callers.try_join_next().is_some() {}
        if callers.len() >= CALLERS_MAX {
            callers.join_next().await;
        }
        let Ok((stream, peer)) = listener.accept().await else {
            sleep(PATIENCE).await;
            continue;
        };
        let (client, secret) = (Arc::clone(&client), Arc::clone(&secret));
        callers.spawn(async move {
            if let Ok(Some(servers)) = timeout(PATIENCE, hear(stream, cluster, &secret)).await {
                tracing::info!(%peer, ?servers, "heard of config servers");
                client.add(&servers);
            }
        });
    }
}

/// Serves one caller. Returns the config servers that a [`Summons`] of this cluster names.
async fn hear(mut stream: TcpStream, cluster: ClusterId, secret: &str) -> Option<Vec<String>> {
    let mut line = String::new();
    BufReader::new((&mut stream).take(BYTES_MAX)).read_line(&mut line).await.ok()?;
    if line == hop::GREETING {
        if let Err(error) = hop::answer(stream, secret).await {
            tracing::debug!(%error, "a relayed client was lost");
        }
        return None;
    }
    let summons: Summons = serde_json::from_str(&line).ok()?;
    let config_servers = summons.config_servers(cluster, secret)?;
    if !config_servers.iter().all(|text| text.parse::<SocketAddr>().is_ok()) {
        return None;
    }
    stream.write_all(b"ok\n").await.ok()?;
    Some(config_servers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_own_cluster_is_heard() {
        let dir = tempfile::tempdir().unwrap();
        let ip = IpAddr::from([127, 0, 0, 1]);
        let listener = open(dir.path(), ip, None).await.unwrap();
        let address = listener.local_addr().unwrap();
        let call = async |summons: &[u8]| {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(summons).await.unwrap();
            let (heard, _) = listener.accept().await.unwrap();
            hear(heard, ClusterId(7), "secret").await
        };
        let line = |cluster: u128, secret: &str, server: &str| {
            let summons = Summons::new(ClusterId(cluster), secret, vec![server.to_owned()]);
            serde_json::to_string(&summons).unwrap() + "\n"
        };
        let good = "10.0.0.4:7379";
        assert_eq!(call(line(7, "secret", good).as_bytes()).await, Some(vec![good.to_owned()]));
        for wrong in [
            line(8, "secret", good),
            line(7, "secreT", good),
            line(7, "secret", "example.org"),
            "GET / HTTP/1.1\r\n".to_owned(),
            "x".repeat(5000),
        ] {
            assert_eq!(call(wrong.as_bytes()).await, None, "{wrong}");
        }
        drop(listener);
        let again = open(dir.path(), ip, None).await.unwrap().local_addr().unwrap();
        assert_eq!(again, address, "who knows it finds it again");
    }
}
