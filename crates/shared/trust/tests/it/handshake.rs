//! Every way in which a peer can be the wrong one.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base::{ClusterId, NodeId, ProxyId, UnixMs};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, ServerConnection};
use trust::{
    Authority, Credentials, Identity, Name, NewKey, PIN_DIGITS, Peers, Role, explain,
    rules_for_joining,
};

const CLUSTER: ClusterId = ClusterId(0xc1);
const DAY: Duration = Duration::from_hours(24);

pub(crate) fn now() -> UnixMs {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    UnixMs(u64::try_from(now.as_millis()).unwrap())
}

#[expect(clippy::needless_pass_by_value, reason = "names are made for the call")]
pub(crate) fn identity(authority: &Authority, name: Name, at: UnixMs) -> Identity {
    let key = NewKey::generate().unwrap();
    let issued = authority.issue_for(&name, &key.public(), &[], at, DAY).unwrap();
    Identity {
        cluster: name.cluster,
        authorities: vec![authority.certificate.clone()],
        own: Some(key.certified(issued)),
    }
}

fn node(number: u32) -> Name {
    Name::node(CLUSTER, NodeId(number))
}

/// Lets both ends speak until nobody has anything to say; what each thinks of the other.
fn shake(
    client: &Arc<Credentials>,
    called: &str,
    server: &Arc<Credentials>,
    peers: Peers,
) -> (Result<(), String>, Result<Option<Name>, String>) {
    let name = ServerName::try_from(called.to_owned()).unwrap();
    let rules = Arc::new(client.connector(Role::Node));
    let mut client = Connection::from(ClientConnection::new(rules, name).unwrap());
    let mut server = Connection::from(ServerConnection::new(server.acceptor(peers)).unwrap());
    let (mut of_client, mut of_server) = (Ok(()), Ok(()));
    while client.wants_write() || server.wants_write() {
        pass(&mut client, &mut server, &mut of_server);
        pass(&mut server, &mut client, &mut of_client);
    }
    let shown = server.peer_certificates().and_then(|shown| shown.first());
    let name = shown.map(|certificate| Name::of(certificate).unwrap());
    assert!(of_client.is_err() || of_server.is_err() || !client.is_handshaking());
    (of_client, of_server.map(|()| name))
}

fn pass(from: &mut Connection, to: &mut Connection, heard: &mut Result<(), String>) {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut bytes = bytes.as_slice();
    while !bytes.is_empty() && heard.is_ok() {
        to.read_tls(&mut bytes).unwrap();
        *heard = to.process_new_packets().map(drop).map_err(|error| explain(&error).unwrap());
    }
}

const NODES: Peers = Peers::Only(&[Role::Node]);

#[test]
fn processes_of_one_cluster_know_each_other() {
    let authority = Authority::create(CLUSTER, now()).unwrap();
    let one = Credentials::new(identity(&authority, node(1), now())).unwrap();
    let two = Credentials::new(identity(&authority, node(2), now())).unwrap();
    assert_eq!(shake(&one, "node-2", &two, NODES), (Ok(()), Ok(Some(node(1)))));

    let name = Name::proxy(CLUSTER, ProxyId(1));
    let proxy = Credentials::new(identity(&authority, name.clone(), now())).unwrap();
    let peers = Peers::Only(&[Role::Node, Role::Proxy]);
    assert_eq!(shake(&proxy, "node-2", &two, peers), (Ok(()), Ok(Some(name))));
    assert!(shake(&proxy, "node-2", &two, NODES).1.is_err(), "only where proxies may connect");
}

#[test]
fn others_are_refused_and_both_ends_say_why() {
    let authority = Authority::create(CLUSTER, now()).unwrap();
    let credentials = |identity: Identity| Credentials::new(identity).unwrap();
    let server = credentials(identity(&authority, node(2), now()));
    let check = |client: Identity, called: &str, at_client: &str, at_server: &str| {
        let (client, server) = shake(&credentials(client), called, &server, NODES);
        for (found, expect) in [(client, at_client), (server.map(drop), at_server)] {
            let text = found.err().unwrap_or_default();
            assert!(
                text.contains(expect) && text.is_empty() == expect.is_empty(),
                "{text:?}, not {expect:?}"
            );
        }
    };
    let good = identity(&authority, node(1), now());
    check(good.clone(), "node-3", "pollux://", "role, name or cluster");

    let foreign = Authority::create(CLUSTER, now()).unwrap();
    let unknown = identity(&foreign, node(1), now());
    check(unknown.clone(), "node-2", "not known here", "does not know the authority");
    // It believes the server, which does not believe it.
    let half = Identity { authorities: good.authorities.clone(), ..unknown };
    check(half, "node-2", "does not know the authority", "not known here");

    let past = UnixMs(now().0 - 2 * u64::try_from(DAY.as_millis()).unwrap());
    let expired = identity(&authority, node(1), past);
    // It does not even show what has run out.
    check(expired, "node-2", "wants a certificate", "shows no certificate");
    let future = now().plus_ms(u64::try_from(DAY.as_millis()).unwrap());
    // The clock of who signed it was ahead, and was corrected.
    let early = identity(&authority, node(1), future);
    check(early, "node-2", "", "");

    let agent = identity(&authority, Name::agent(CLUSTER, "a"), now());
    check(agent, "node-2", "role, name or cluster", "its role is another one");

    let elsewhere = Authority::create(ClusterId(7), now()).unwrap();
    let other = identity(&elsewhere, Name::node(ClusterId(7), NodeId(1)), now());
    let mut believed = other.clone();
    believed.authorities = good.authorities.clone();
    check(believed, "node-2", "of another cluster", "role, name or cluster");
    let mut both = good.clone();
    both.authorities.extend(other.authorities.clone());
    server
        .replace(Identity { authorities: both.authorities.clone(), ..server.identity() })
        .unwrap();
    let visitor = Identity { cluster: CLUSTER, authorities: both.authorities, own: other.own };
    check(visitor, "node-2", "role, name or cluster", "of another cluster than");
}

#[test]
fn who_shows_nothing_is_let_in_only_where_anybody_is() {
    let authority = Authority::create(CLUSTER, now()).unwrap();
    let server = Credentials::new(identity(&authority, node(2), now())).unwrap();
    let stranger = Identity { own: None, ..server.identity() };
    let stranger = Credentials::new(stranger).unwrap();
    let (client, refused) = shake(&stranger, "node-2", &server, NODES);
    assert!(client.unwrap_err().contains("wants a certificate"));
    assert!(refused.unwrap_err().contains("shows no certificate"));
    assert_eq!(shake(&stranger, "node-2", &server, Peers::Anybody), (Ok(()), Ok(None)));
}

#[test]
fn an_authority_is_replaced_without_a_moment_in_which_anybody_is_refused() {
    let (old, new) = (
        Authority::create(CLUSTER, now()).unwrap(),
        Authority::create(CLUSTER, now().plus_ms(5)).unwrap(),
    );
    let ends = [1, 2].map(|number| Credentials::new(identity(&old, node(number), now())).unwrap());
    let agree = || {
        assert_eq!(shake(&ends[0], "node-2", &ends[1], NODES), (Ok(()), Ok(Some(node(1)))));
        assert_eq!(shake(&ends[1], "node-1", &ends[0], NODES), (Ok(()), Ok(Some(node(2)))));
    };
    let both = vec![old.certificate.clone(), new.certificate.clone()];
    let steps: [(&Authority, &[String]); 3] = [(&old, &both), (&new, &both), (&new, &both[1..])];
    for (signer, authorities) in steps {
        for (end, number) in ends.iter().zip([1, 2]) {
            let own = identity(signer, node(number), now()).own;
            end.replace(Identity { cluster: CLUSTER, authorities: authorities.to_vec(), own })
                .unwrap();
            agree();
        }
    }
    let late = Credentials::new(identity(&old, node(3), now())).unwrap();
    assert!(shake(&late, "node-2", &ends[1], NODES).0.is_err());
}

#[test]
fn who_has_a_token_speaks_with_the_meant_cluster_only() {
    let [meant, other] = [5, 6].map(|id| {
        let authority = Authority::create(ClusterId(id), now()).unwrap();
        let config = identity(&authority, Name::config(ClusterId(id), 1), now());
        let node = identity(&authority, Name::node(ClusterId(id), NodeId(1)), now());
        (authority.fingerprint().unwrap(), [config, node].map(|one| Credentials::new(one).unwrap()))
    });
    let check = |pin: &str, server: &Arc<Credentials>, expect: Option<&str>| {
        let name = ServerName::try_from("10.0.0.1").unwrap();
        let rules = Arc::new(rules_for_joining(pin));
        let mut client = Connection::from(ClientConnection::new(rules, name).unwrap());
        let rules = server.acceptor(Peers::Anybody);
        let mut server = Connection::from(ServerConnection::new(rules).unwrap());
        let (mut of_client, mut of_server) = (Ok(()), Ok(()));
        while client.wants_write() || server.wants_write() {
            pass(&mut client, &mut server, &mut of_server);
            pass(&mut server, &mut client, &mut of_client);
        }
        let why = of_client.err();
        assert!(
            why.as_deref().is_some_and(|why| why.contains(expect.unwrap_or("-")))
                == expect.is_some(),
            "{why:?}, not {expect:?}"
        );
    };
    let pin = &meant.0[..PIN_DIGITS];
    check(pin, &meant.1[0], None);
    check(pin, &other.1[0], Some("of another cluster"));
    check(&other.0[..PIN_DIGITS], &meant.1[0], Some("of another cluster"));
    check("", &meant.1[0], Some("of another cluster"));
    // A node does not even send its authority along.
    check(pin, &meant.1[1], Some("of another cluster"));
}

#[test]
fn broken_bytes_end_a_handshake() {
    let authority = Authority::create(CLUSTER, now()).unwrap();
    let credentials = Credentials::new(identity(&authority, node(1), now())).unwrap();
    let rules = Arc::new(credentials.connector(Role::Node));
    let mut hello = Vec::new();
    let name = ServerName::try_from("node-1").unwrap();
    ClientConnection::new(rules, name).unwrap().write_tls(&mut hello).unwrap();
    for at in 0..hello.len() {
        for bit in [1, 0x80] {
            let mut bytes = hello.clone();
            bytes[at] ^= bit;
            let mut server = ServerConnection::new(credentials.acceptor(NODES)).unwrap();
            let mut rest = bytes.as_slice();
            while !rest.is_empty() {
                server.read_tls(&mut rest).unwrap();
                if server.process_new_packets().is_err() {
                    break;
                }
            }
            assert!(server.is_handshaking());
        }
    }
}
