use api::{NodeRole, Role};
use base::{ClusterId, Epoch, InSyncSet, Incarnation, NodeId, ShardId};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;

const CLUSTER: ClusterId = ClusterId(1);
const NODE: NodeId = NodeId(1);

/// Answers like a node until the link closes. Returns the verbs of each round trip.
async fn play_node(listener: TcpListener) -> Vec<String> {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut state = NodeState::waiting(CLUSTER, ShardId(0), NODE, Incarnation(1));
    let (mut trips, mut input) = (Vec::new(), [0; 4096]);
    while let Ok(length @ 1..) = stream.read(&mut input).await {
        let commands = str::from_utf8(&input[..length]).unwrap().split("POLLUX\r\n").skip(1);
        let verbs: Vec<&str> = commands.filter_map(|command| command.lines().nth(1)).collect();
        for verb in &verbs {
            let mut reply = "+OK\r\n".to_owned();
            match *verb {
                "HELLO" => reply = "%1\r\n$4\r\nnode\r\n$6\r\nnode-1\r\n".to_owned(),
                "ROLE" => (state.role, state.epoch) = (NodeRole::Master, Epoch(1)),
                "LEASE" => state.lease_ms_left = Some(2000),
                _ => {
                    let json = serde_json::to_string(&state).unwrap();
                    reply = format!("${}\r\n{json}\r\n", json.len());
                }
            }
            stream.write_all(reply.as_bytes()).await.unwrap();
        }
        trips.push(verbs.join("+"));
    }
    trips
}

#[tokio::test]
async fn a_new_master_gets_its_lease_at_once_and_a_renewal_takes_one_round_trip() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node = tokio::spawn(play_node(listener));
    let (process, epoch) = (ProcessId { pid: 1, started: 1 }, Epoch(1));
    let (shard, incarnation, secret) = (ShardId(0), Incarnation(1), String::new());
    let peer = Peer {
        expected: Expected { cluster: CLUSTER, shard, node: NODE, incarnation, secret },
        credentials: None,
        process,
        client: Arc::new(Client::new(vec![address.clone()], CLUSTER, "")),
        host: String::new(),
    };
    let asker = Asker::new(&Arc::default(), NODE.to_string(), process);
    let mut courier = NodeProtocol::new(peer, asker, watch::channel(Assignment::default()).1);
    let (mut link, news) = (courier.connect(&address).await.unwrap(), watch::Sender::default());
    let role = Role::Master { endpoint: "-".into(), process, set: InSyncSet::default() };
    for nonce in [1, 2] {
        let assignment = Assignment {
            order: Some(Arc::new(NodeOrder { epoch, ..NodeOrder::bare(NODE, role.clone()) })),
            access: Some(Arc::default()),
            lease: Some(LeaseGrant { node: NODE, nonce, epoch, ttl_ms: 2000 }),
            ..Assignment::default()
        };
        courier.attend(&mut link, &assignment, &news).await.unwrap();
    }
    drop(link);
    assert_eq!(
        node.await.unwrap().join(" "),
        "HELLO STATE ROLE STATE STATE LEASE STATE LEASE+STATE"
    );
}
