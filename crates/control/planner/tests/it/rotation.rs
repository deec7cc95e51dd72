//! An authority takes the place of another: no step before everybody was seen, none twice.

use std::collections::BTreeMap;

use api::{Agent, HostReport, Place, TrustStage};
use base::{ClusterId, Tick, UnixMs};
use planner::certificates::rotation::{advance, waits_for, warnings};
use planner::observed::Observed;
use planner::state::{Command, State};
use trust::{Authority, CertificateStatus, Name};

use crate::state::apply;

const CLUSTER: ClusterId = ClusterId(1);
const NOW: Tick = Tick(0);
const DAY_MS: u64 = 86_400_000;

fn shown(name: Name, issuer: &Authority, believed: &[&Authority]) -> CertificateStatus {
    let print = |authority: &Authority| authority.fingerprint().expect("a certificate");
    let authorities = believed.iter().map(|authority| print(authority)).collect();
    let (issued_at, expires_at) = (UnixMs(0), UnixMs(8 * DAY_MS));
    CertificateStatus { name, issuer: print(issuer), issued_at, expires_at, authorities }
}

/// Config server 1 and host `h` are seen with this.
fn see(state: &State, issuer: &Authority, believed: &[&Authority]) -> Observed {
    let mut observed = Observed::new(NOW);
    let server = shown(Name::config(CLUSTER, 1), issuer, believed);
    observed.servers = BTreeMap::from([(1, Some(server))]);
    let agent = Agent { start: 1, pid: 1, seq: 1, ..Agent::default() };
    let certificates = vec![shown(Name::agent(CLUSTER, "h"), issuer, believed)];
    let report = HostReport { certificates, ..HostReport::new(CLUSTER, "h", agent) };
    observed.accept(CLUSTER, state, &report, NOW).expect("a good report");
    observed
}

#[test]
fn a_step_is_taken_when_everybody_was_seen_with_the_one_before() {
    let [old, new] = [1, 2].map(|at| Authority::create(CLUSTER, UnixMs(at)).unwrap());
    let mut state = State::default();
    apply(&mut state, Command::JoinHost { host: "h".to_owned(), place: Place::default() }).unwrap();
    assert!(apply(&mut state, Command::RotateTrust { authority: new.clone() }).is_err());
    apply(&mut state, Command::FoundTrust { authority: old.clone() }).unwrap();
    assert!(apply(&mut state, Command::FoundTrust { authority: new.clone() }).is_err());
    assert_eq!(advance(&state, &see(&state, &old, &[&old]), NOW), None);

    apply(&mut state, Command::RotateTrust { authority: new.clone() }).unwrap();
    assert!(apply(&mut state, Command::RotateTrust { authority: old.clone() }).is_err());
    assert_eq!(state.trust.signer(), Some(&old));
    // A new leader has seen nobody, and a host may be away.
    assert_eq!(advance(&state, &Observed::new(NOW), NOW), None);
    let mut observed = see(&state, &old, &[&old, &new]);
    observed.servers.insert(2, None);
    assert_eq!(waits_for(&state, &observed, NOW), ["config server 2"]);
    let later = NOW.plus_ms(60_000);
    let observed = see(&state, &old, &[&old, &new]);
    assert_eq!(waits_for(&state, &observed, later), ["host h"]);
    assert_eq!(waits_for(&state, &see(&state, &old, &[&old]), NOW), ["config server 1", "host h"]);

    let spread = advance(&state, &observed, NOW).unwrap();
    apply(&mut state, spread.clone()).unwrap();
    assert!(apply(&mut state, spread).is_err(), "said twice it counts once");
    assert_eq!((state.trust.stage, state.trust.signer()), (TrustStage::Renewing, Some(&new)));
    assert_eq!(advance(&state, &see(&state, &old, &[&old, &new]), NOW), None);
    let renewed = advance(&state, &see(&state, &new, &[&old, &new]), NOW).unwrap();
    apply(&mut state, renewed).unwrap();
    assert_eq!(
        (state.trust.stage, state.trust.authorities.as_slice()),
        (TrustStage::Settled, &[new][..])
    );
}

#[test]
fn who_looks_at_the_status_is_warned_in_time() {
    let authority = Authority::create(CLUSTER, UnixMs(0)).unwrap();
    let mut state = State::default();
    apply(&mut state, Command::FoundTrust { authority: authority.clone() }).unwrap();
    let observed = see(&state, &authority, &[&authority]);
    let told = |day: u64| warnings(&state, &observed, UnixMs(day * DAY_MS)).join("\n");
    assert_eq!(told(6), "");
    assert!(told(7).contains("the certificate of agent-h runs out in 24 h"), "{}", told(7));
    assert!(told(9).contains("the certificate of config-1 has run out"), "{}", told(9));
    assert!(told(5 * 365 - 100).contains("the authority of the cluster runs out in 100 days"));
}
