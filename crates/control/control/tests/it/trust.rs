//! The authority at a config server: who may ask for what, and how it goes on from a start without one.

use std::fs;

use api::client::{Client, ClientError};
use api::{CertificateRequest, ErrorCode};
use base::{ClusterId, NodeId};
use control::{Options, Server};
use tokio::net::TcpStream;
use trust::{Authority, Name, NewKey};

use crate::world::{
    CLUSTER, Host, SECRET, authority, client, client_with, credentials, eventually, free_ports,
    instance, leader, now, options, single,
};

fn code<T: std::fmt::Debug>(result: Result<T, ClientError>) -> Option<ErrorCode> {
    result.expect_err("refused").code()
}

/// For a server without TLS.
fn plain(ports: &[u16]) -> Client {
    let servers = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    Client::new(servers, CLUSTER, SECRET)
}

#[tokio::test]
async fn each_role_is_answered_what_is_its_own() {
    let world = single().await;
    let named = |name: Option<Name>| client_with(&world.ports, &credentials(authority(), name));
    let person = named(None);

    // Without a certificate an agent gets one, and no orders.
    let mut host = Host::new("h");
    assert_eq!(code(person.sync(&host.report()).await), Some(ErrorCode::Unauthorized));
    let key = NewKey::generate().expect("a key").public();
    let ask = |name: Name| CertificateRequest { name, public_key: key.clone(), time: None };
    let own = ask(Name::agent(CLUSTER, "h"));
    let issued = eventually("a certificate", async || person.certify("h", &own).await.ok()).await;
    assert_eq!(issued.issuer, authority().fingerprint().expect("whole"));
    // It is good by the clock of who asks, although that of the server is behind.
    let time = now().plus_ms(10 * 86_400_000);
    let ahead = CertificateRequest { time: Some(time), ..own.clone() };
    let issued = person.certify("h", &ahead).await.expect("a certificate");
    assert!(issued.expires_at > time.plus_ms(6 * 86_400_000), "{issued:?}");
    for name in
        [Name::agent(CLUSTER, "b"), Name::config(CLUSTER, 2), Name::node(CLUSTER, NodeId(1))]
    {
        assert_eq!(code(person.certify("h", &ask(name)).await), Some(ErrorCode::Unauthorized));
    }

    // With one it gets those of its host, and certificates for the nodes there.
    let agent = named(Some(Name::agent(CLUSTER, "h")));
    host.exchange(&agent).await.expect("orders");
    let trust = host.orders.trust.clone().expect("whom to believe");
    assert_eq!(trust.authorities, [authority().certificate.clone()]);
    assert_eq!(code(agent.sync(&Host::new("b").report()).await), Some(ErrorCode::Unauthorized));
    person.create_instance(&instance("cache", 0, 7000)).await.expect("create");
    agent.certify("h", &ask(Name::node(CLUSTER, NodeId(1)))).await.expect("its node");
    let node = named(Some(Name::node(CLUSTER, NodeId(1))));
    assert_eq!(code(node.sync(&host.report()).await), Some(ErrorCode::Unauthorized));

    // Who believes another authority, or speaks no TLS, hears nothing; both are told why.
    let foreign = Authority::create(ClusterId(9), now()).expect("an authority");
    let stranger = client_with(&world.ports, &credentials(&foreign, None));
    let stranger = stranger.status().await.expect_err("foreign").to_string();
    assert!(stranger.contains("authority that is not known here"), "{stranger}");
    let plain = plain(&world.ports).status().await.expect_err("plain").to_string();
    assert!(plain.contains("not a config server") || plain.contains("TLS"), "{plain}");
    world.server.stop().await;
}

/// Each of them could hold up a handshake for seconds.
#[tokio::test]
async fn strangers_who_say_nothing_keep_nobody_out() {
    let world = single().await;
    let address = ("127.0.0.1", world.ports[0]);
    let mut silent = Vec::new();
    for _ in 0..400 {
        silent.push(TcpStream::connect(address).await.expect("a connection"));
    }
    client(&world.ports).status().await.expect("an answer");
    drop(silent);
    world.server.stop().await;
}

#[tokio::test]
async fn a_cluster_without_an_authority_gets_one_at_its_next_start() {
    let dir = tempfile::tempdir().expect("tempdir");
    let ports = free_ports(1);
    let options = || options(dir.path(), 1, &ports);
    let server = Server::start(Options { authority: None, ..options() }).await.expect("start");
    let old = plain(&ports);
    leader(&old).await;
    Host::new("old").exchange(&old).await.expect("join");
    server.stop().await;

    let server = Server::start(options()).await.expect("start");
    let person = client(&ports);
    leader(&person).await;
    let is_founded = async || {
        let status = person.trust().await.ok()?;
        (status.authorities.len() == 1 && status.certificates.len() == 1).then_some(status)
    };
    let status = eventually("the authority", is_founded).await;
    assert_eq!(status.authorities[0].fingerprint, authority().fingerprint().expect("whole"));
    assert_eq!(person.status().await.expect("status").hosts[0].name, "old");
    server.stop().await;

    // From then on the file of the first start is not needed.
    let options = options();
    fs::remove_file(options.authority.as_ref().expect("a file")).expect("removed");
    let server = Server::start(options).await.expect("start");
    leader(&person).await;
    server.stop().await;
}
