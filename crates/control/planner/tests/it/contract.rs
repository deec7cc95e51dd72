//! The JSON of the contract, as others write and read it.

use api::{
    ApiError, CreateInstance, Edition, ErrorCode, NodePhase, NodeRole, NodeState, ProcessState,
    Role, Severity, StateWord, ValidationError,
};
use base::{ClusterId, Durability, Incarnation, NodeId, ShardId};

#[test]
fn a_node_state_needs_only_its_identity() {
    let cluster = ClusterId(0xabc);
    let text = format!(
        r#"{{"cluster":"{cluster}","shard":0,"node":"node-2","incarnation":1,"role":"replica",
            "phase":"syncing","phase_percent":40,"opid":7,"opid_epoch":2,"later_field":1}}"#
    );
    let state: NodeState = serde_json::from_str(&text).expect("state");
    assert_eq!((state.node, state.shard), (NodeId(2), ShardId(0)));
    assert_eq!((state.role, state.phase), (NodeRole::Replica, NodePhase::Syncing));
    let again: NodeState =
        serde_json::from_str(&serde_json::to_string(&state).expect("json")).expect("state");
    assert_eq!(again, state);
    let waiting = NodeState::waiting(cluster, ShardId(0), NodeId(2), Incarnation(1));
    let json = serde_json::to_value(&waiting).expect("json");
    assert_eq!((&json["node"], &json["role"]), (&"node-2".into(), &"none".into()));
}

#[test]
fn a_severity_has_one_name_everywhere() {
    for severity in Severity::ALL {
        let name = severity.to_string();
        assert_eq!(serde_json::to_value(severity).expect("json"), *name);
        assert_eq!(name.parse::<Severity>(), Ok(severity));
    }
    assert_eq!("bad".parse::<Severity>(), Err("info, warning or critical".to_owned()));
}

#[test]
fn words_are_kebab_case() {
    let json = |value| serde_json::to_string(&value).expect("json");
    assert_eq!(json(StateWord::InSync), r#""in-sync""#);
    let role = Role::Replica { master: NodeId(1), address: "h:1".into() };
    assert_eq!(
        serde_json::to_string(&role).expect("json"),
        r#"{"is":"replica","master":"node-1","address":"h:1"}"#
    );
    let process: ProcessState =
        serde_json::from_str(r#"{"is":"exited","process":{"pid":9,"started":1},"signal":9}"#)
            .expect("process");
    assert!(process.running().is_none());
}

#[test]
fn instances_are_checked_before_anything_is_done() {
    let instance = |text: &str| serde_json::from_str::<CreateInstance>(text);
    let good = instance(r#"{"name":"cache","port":7000}"#).expect("good");
    assert_eq!((good.edition, good.validate()), (Edition::Standard, Ok(1)));
    assert_eq!(good.endpoint(), "host:7000");
    assert_eq!(CreateInstance { edition: Edition::Single, ..good.clone() }.validate(), Ok(0));
    let refused = |change: fn(&mut CreateInstance)| {
        let mut request = good.clone();
        change(&mut request);
        request.validate().expect_err("refused")
    };
    assert!(matches!(refused(|r| r.name = "-x".into()), ValidationError::Name(_)));
    assert!(matches!(refused(|r| r.name = String::new()), ValidationError::Name(_)));
    assert!(matches!(refused(|r| r.port = 0), ValidationError::Port));
    assert!(matches!(refused(|r| r.bind = "example.org".into()), ValidationError::Bind(_)));
    assert!(matches!(refused(|r| r.replicas = Some(6)), ValidationError::Replicas { .. }));
    assert!(matches!(refused(|r| r.replicas = Some(0)), ValidationError::Replicas { .. }));
    let strict = CreateInstance { durability: Durability::Strict, ..good.clone() };
    assert_eq!(strict.validate(), Ok(1));
    let alone = CreateInstance { edition: Edition::Single, ..strict };
    assert_eq!(alone.validate(), Err(ValidationError::Strict));
    instance(r#"{"name":"cache","port":7000,"prot":1}"#).expect_err("unknown fields are mistakes");
}

#[test]
fn the_cluster_edition_has_a_size() {
    let check = |rest: &str| {
        let text = format!(r#"{{"name":"shop","port":6400,{rest}}}"#);
        let request: CreateInstance = serde_json::from_str(&text).expect("good JSON");
        request.validate().map(|replicas| (request.size(), replicas))
    };
    assert_eq!(check(r#""edition":"cluster""#), Ok(((3, 2), 1)));
    let all = r#""edition":"cluster","shards":1024,"proxies":1,"replicas":0"#;
    assert_eq!(check(all), Ok(((1024, 1), 0)));
    for (rest, why) in [
        (r#""edition":"cluster","shards":0"#, "shards: 1 to 1024"),
        (r#""edition":"cluster","proxies":1025"#, "proxies: 1 to 1024"),
        (r#""edition":"cluster","replicas":0,"durability":"strict""#, "needs a replica"),
        (r#""shards":3"#, "only the cluster edition"),
    ] {
        let refused = check(rest).expect_err("refused").to_string();
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn errors_say_what_to_do() {
    let error = ApiError::new(ErrorCode::NoLeader, "no leader").hint("ask again");
    assert_eq!(error.to_string(), "no leader (ask again)");
    assert_eq!((error.status(), error.is_retryable()), (503, true));
}
