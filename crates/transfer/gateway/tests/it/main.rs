//! Gateways on loopback, in front of masters that the test plays.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use std::sync::Arc;

use base::{ClusterId, Incarnation, NodeId, ShardId, Slot, SlotSet};
use gateway::{Client, Difference, Error, Identity, Master, Region, Shard};
use protocol::global::{Call, Definition, Digests, GlobalAccess, KeyDigest};
use protocol::handshake::Peer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use wire::resp::response::Response;

/// Keys, each with its digest and whether it is settled.
type Keys = &'static [(&'static str, u64, bool)];

struct OneShard(Master);

impl Region for OneShard {
    fn secret(&self, id: &str) -> Option<String> {
        (id == "orders").then(|| "right".to_owned())
    }

    fn shards(&self, _: &str) -> Vec<Shard> {
        vec![Shard { shard: ShardId(0), slots: SlotSet::all(), master: Some(self.0.clone()) }]
    }

    async fn control(&self, _: &str, message: Vec<u8>) -> Result<Vec<u8>, String> {
        Ok(message)
    }
}

fn access(id: &str, secret: &str) -> GlobalAccess {
    GlobalAccess { id: id.to_owned(), secret: secret.to_owned() }
}

/// Starts a gateway and its master. Returns the gateway's address.
async fn region(keys: Keys) -> Vec<String> {
    let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let [address, gateway] = [&node, &port].map(|it| it.local_addr().unwrap().to_string());
    tokio::spawn(async move {
        while let Ok((stream, _)) = node.accept().await {
            tokio::spawn(play_master(stream, keys));
        }
    });
    let master = Master { node: NodeId(1), incarnation: Incarnation(1), address };
    let (cluster, from) = (ClusterId(1), Peer::Config(1));
    let identity = Identity { cluster, from, secret: String::new(), credentials: None };
    tokio::spawn(gateway::serve(port, identity, Arc::new(OneShard(master))));
    vec![gateway]
}

async fn play_master(mut stream: TcpStream, keys: Keys) {
    let mut requests = protocol::client::Client::default();
    while stream.read_buf(requests.input()).await.is_ok_and(|count| count > 0) {
        while let Some(Response::Array(words)) = requests.next_reply().unwrap() {
            let reply = match serde_json::from_slice(words[2].as_bytes().unwrap()) {
                Ok(call) => {
                    let json = answer(&call, keys);
                    format!("${}\r\n{json}\r\n", json.len())
                }
                Err(_) => format!("*2\r\n+node\r\n+{}\r\n", NodeId(1)),
            };
            stream.write_all(reply.as_bytes()).await.unwrap();
        }
    }
}

fn answer(call: &Call, keys: Keys) -> String {
    let of = |slot: u16| keys.iter().filter(move |it| Slot::of(it.0.as_bytes()).get() == slot);
    let json = match call {
        Call::Digests(slots) => {
            let slots = slots.start..slots.end.min(slots.start + 100);
            let digests = slots.clone().map(|slot| of(slot).map(|it| it.1).sum()).collect();
            serde_json::to_string(&Digests { digests, keys: slots.flat_map(of).count() as u64 })
        }
        Call::Keys { slot } => {
            let listed = of(*slot).map(|&(key, digest, is_settled)| KeyDigest {
                db: 0,
                key: key.into(),
                digest,
                is_settled,
            });
            serde_json::to_string(&listed.collect::<Vec<_>>())
        }
        Call::Definitions => {
            let name = keys.len().to_string().into_bytes();
            serde_json::to_string(&[Definition { db: None, name, bytes: Vec::new() }])
        }
        _ => serde_json::to_string(call),
    };
    json.unwrap()
}

#[tokio::test]
async fn only_the_secret_opens_a_gateway() {
    let gateways = region(&[]).await;
    for wrong in [access("orders", "wrong"), access("other", "right")] {
        let error = Client::connect(&wrong, &gateways).await.unwrap_err().to_string();
        assert!(error.ends_with("it has no such global instance, or another secret"), "{error}");
    }
    let answer = gateway::ask(&access("orders", "right"), &gateways, b"roster".to_vec()).await;
    assert_eq!(answer.unwrap().bytes, b"roster");
}

#[tokio::test]
async fn a_gateway_passes_on_only_the_calls_for_other_regions() {
    let client = Client::connect(&access("orders", "right"), &region(&[]).await).await.unwrap();
    for call in [Call::Order(None), Call::Load] {
        let refused = Error::Refused("this call is not for other regions".to_owned());
        assert_eq!(client.call(ShardId(0), &call, Vec::new()).await, Err(refused));
    }
    let merge = Call::Merge { is_relayed: false };
    assert!(matches!(client.call(ShardId(9), &merge, Vec::new()).await, Err(Error::Refused(_))));
    assert_eq!(client.call(ShardId(0), &merge, vec![7; 1 << 20]).json().await, Ok(merge));
}

#[tokio::test]
async fn the_verifier_names_settled_differences_and_counts_the_rest() {
    let here = region(&[("same", 1, true), ("mine", 2, true), ("busy", 3, false)]).await;
    let there = region(&[("same", 1, true), ("busy", 4, true)]).await;
    let found = gateway::compare(&access("orders", "right"), &here, &there).await.unwrap();
    assert_eq!((found.keys, found.unsettled_keys, found.differing_keys), (3, 1, 1));
    let mine = Difference { db: 0, key: b"mine".to_vec(), is_here: true, is_there: false };
    assert_eq!(found.differences, [mine]);
    // Each region has one library, which is named after its number of keys.
    assert_eq!(found.differing_definitions, [(None, b"2".to_vec()), (None, b"3".to_vec())].into());
}
