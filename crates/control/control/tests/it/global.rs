//! Two clusters with real gateways, whose masters hold each order at once.

use api::client::Client;
use api::{
    ChangeGlobal, CreateGlobal, ErrorCode, GlobalToken, JoinGlobal, LeaveGlobal, OperationState,
    RegionState,
};
use protocol::global::{NodeProgress, PeerProgress, PeerStep, ShardOrder, SlotPosition, SlotRange};

use crate::world::{CLUSTER, Host, Single, eventually, http, instance, single_with_host};

struct Site {
    world: Single,
    host: Host,
}

fn progress(ShardOrder { node, .. }: &ShardOrder) -> Box<NodeProgress> {
    let all = SlotPosition { slots: SlotRange { start: 0, end: 16384 }, stamp: 0 };
    let counted = node.peers.iter().filter(|peer| peer.step != PeerStep::Retired);
    let peers = counted.map(|peer| PeerProgress {
        member: peer.member,
        received: 0,
        sealed: (peer.step == PeerStep::Sealed).then(|| vec![all]),
        conflicts: 0,
    });
    Box::new(NodeProgress {
        member: node.member,
        held_version: node.version,
        slots: all.slots.end,
        global_slots: all.slots.end,
        is_join_confirmed: true,
        marked: 0,
        stable: u64::MAX,
        is_drained: false,
        kept_log_bytes: 0,
        unconfirmed: None,
        has_patches: false,
        peers: peers.collect(),
        read_only: None,
        stamped_keys: 0,
        stamp_bytes: 0,
        merged_writes: 0,
        conflicts: 0,
        set_aside: 0,
        set_aside_file: None,
        refusal: None,
        doubt: None,
    })
}

impl Site {
    async fn new() -> Site {
        let (world, mut host) = single_with_host().await;
        world.client.create_instance(&instance("cache", 0, 7000)).await.expect("create");
        host.until(&world.client, "a master", |shard| shard.master.is_some()).await;
        for state in host.nodes.values_mut().filter_map(|node| node.state.as_mut()) {
            state.capabilities = api::Capabilities::ALL;
        }
        host.exchange(&world.client).await.expect("orders");
        Site { world, host }
    }

    fn order(&self) -> Option<&ShardOrder> {
        self.host.orders.nodes[0].global.as_deref()
    }

    async fn exchange(&mut self) {
        self.host.exchange(&self.world.client).await.expect("orders");
        let progress = self.order().map(progress);
        for state in self.host.nodes.values_mut().filter_map(|node| node.state.as_mut()) {
            state.global_order = Some(progress.as_ref().map_or(0, |it| it.held_version));
            state.global.clone_from(&progress);
        }
    }
}

/// Goes on reporting in both clusters until an operation is done.
async fn finish(sites: &mut [Site; 2], client: &Client, id: u64) {
    let ended = eventually("the end of the operation", async || {
        for site in sites.iter_mut() {
            site.exchange().await;
        }
        client.operation(id).await.ok().filter(|it| it.ended_ms.is_some())
    });
    let ended = ended.await;
    assert_eq!(ended.state, OperationState::Done, "{ended:?}");
}

async fn get(site: &Site, path: &str) -> (u16, String) {
    let url = format!("https://127.0.0.1:{}{path}", site.world.ports[0]);
    let response = http(trust::Name::agent(CLUSTER, "h")).get(url).send().await.expect("an answer");
    (response.status().as_u16(), response.text().await.expect("a body"))
}

#[tokio::test]
async fn a_region_joins_with_a_token_pauses_and_leaves() {
    let mut sites = [Site::new().await, Site::new().await];
    let [first, second] = [0, 1].map(|index| crate::world::client(&sites[index].world.ports));
    let create =
        CreateGlobal { name: "orders".into(), instance: "cache".into(), ..CreateGlobal::default() };
    let invite = first.create_global(&create).await.expect("created");
    finish(&mut sites, &first, invite.operation.expect("an operation")).await;
    let join =
        |token: String| JoinGlobal { token, instance: "cache".into(), ..JoinGlobal::default() };
    let mut outdated: GlobalToken = invite.token.parse().expect("a token");
    let secret = std::mem::replace(&mut outdated.access.secret, "another".into());
    for (token, code) in
        [("cut".into(), ErrorCode::Invalid), (outdated.to_string(), ErrorCode::Conflict)]
    {
        assert_eq!(second.join_global(&join(token)).await.expect_err("refused").code(), Some(code));
    }

    let job = second.join_global(&join(invite.token.clone())).await.expect("accepted");
    finish(&mut sites, &second, job.id).await;
    let status = second.global("orders").await.expect("a status");
    assert_eq!((status.region.as_str(), status.channels.len()), ("region-2", 2));
    assert!(status.regions.iter().all(|region| region.state == RegionState::Active));
    assert_eq!(get(&sites[1], "/v1/global/orders/health?lag_ms_max=soon").await.0, 400);
    assert_eq!(get(&sites[1], "/v1/global/other/health").await.0, 404);
    let refusal = second.delete_instance("cache").await.expect_err("it is shared").to_string();
    assert!(refusal.contains("pollux global leave orders"), "{refusal}");

    // The log of slots that have left is released when their new shards are stable that far.
    for (stable, confirmed) in [(6, None), (7, Some(7))] {
        let Site { world, host } = &mut sites[0];
        for state in host.nodes.values_mut().filter_map(|node| node.state.as_mut()) {
            let progress = state.global.as_mut().expect("stamps");
            (progress.stable, progress.unconfirmed) = (stable, Some(7));
        }
        eventually("the answer", async || {
            host.exchange(&world.client).await.expect("orders");
            (host.orders.nodes[0].global.as_ref()?.node.confirmed == confirmed).then_some(())
        })
        .await;
    }

    let pause = ChangeGlobal { paused: Some(true), ..ChangeGlobal::default() };
    let job = second.change_global("orders", &pause).await.expect("accepted");
    finish(&mut sites, &second, job.id).await;
    eventually("the pause in the other region", async || {
        sites[0].exchange().await;
        sites[0].order()?.channels.targets.first()?.is_paused.then_some(())
    })
    .await;

    let audit = second.call(api::routes::AUDIT, &[], &()).await.expect("the audit log");
    let operations = second.call(api::routes::OPERATIONS, &[], &()).await.expect("operations");
    let shown = format!("{audit:?} {operations:?} {:?}", get(&sites[1], "/v1/status").await);
    assert!(
        shown.contains("global-joins")
            && !shown.contains(&secret)
            && !shown.contains(&invite.token)
    );

    let job = second.leave_global("orders", &LeaveGlobal::default()).await.expect("accepted");
    finish(&mut sites, &second, job.id).await;
    eventually("one region", async || {
        sites[0].exchange().await;
        (first.global("orders").await.ok()?.regions.len() == 1).then_some(())
    })
    .await;
    assert!(second.globals().await.expect("a list").is_empty());
    for site in sites {
        site.world.server.stop().await;
    }
}
