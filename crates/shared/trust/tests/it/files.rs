//! Identities in files, and what is signed for whom.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use base::{ClusterId, NodeId, UnixMs};
use trust::{Authority, Credentials, Identity, IssueError, NAME_LIFE, Name, NewKey};

use crate::handshake::{identity, now};

const CLUSTER: ClusterId = ClusterId(0xc1);

#[test]
fn an_identity_is_a_private_file_and_a_new_one_takes_effect() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node-1.json");
    let authority = Authority::create(CLUSTER, now()).unwrap();
    let name = Name::node(CLUSTER, NodeId(1));
    let first = identity(&authority, name.clone(), now());
    first.save(&file).unwrap();
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let credentials = Credentials::open(&file).unwrap();
    assert_eq!((credentials.identity(), credentials.refresh().unwrap()), (first.clone(), false));

    let second = identity(&authority, name, now());
    second.save(&file).unwrap();
    assert!(credentials.refresh().unwrap());
    assert_eq!(credentials.seal(), second.seal());
    assert_ne!(first.seal(), second.seal());

    // What cannot be used changes nothing.
    let mut halves = first.clone();
    halves.authorities = vec!["nonsense".to_owned()];
    halves.save(&file).unwrap();
    assert!(credentials.refresh().is_err());
    fs::write(&file, "{").unwrap();
    assert!(credentials.refresh().is_err());
    fs::remove_file(&file).unwrap();
    assert!(credentials.refresh().is_err());
    assert_eq!(credentials.identity(), second);
}

#[test]
fn a_stranger_believes_what_lies_in_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("authorities.pem");
    let authorities = [1, 2].map(|at| Authority::create(CLUSTER, UnixMs(at)).unwrap().certificate);
    fs::write(&file, authorities.concat()).unwrap();
    let stranger = Identity::stranger(CLUSTER, &file).unwrap();
    assert_eq!((stranger.authorities, stranger.own), (authorities.to_vec(), None));
}

#[test]
fn only_keys_are_vouched_for_and_only_in_the_own_cluster() {
    let authority = Authority::create(CLUSTER, now()).unwrap();
    let name = Name::node(CLUSTER, NodeId(1));
    let key = NewKey::generate().unwrap().public();
    for wrong in [
        "",
        "04",
        &key[2..],
        &format!("{key}00"),
        &key.replacen("04", "05", 1),
        &"\u{e9}".repeat(65),
    ] {
        let refused = authority.issue(&name, wrong, &[], now());
        assert!(matches!(refused, Err(IssueError::PublicKey)), "{wrong}");
    }
    let foreign = Name::node(ClusterId(2), NodeId(1));
    let refused = authority.issue(&foreign, &key, &[], now());
    assert!(matches!(refused, Err(IssueError::ForeignName { .. })));
}

#[test]
fn a_certificate_is_renewed_when_half_of_its_life_is_over() {
    let authority = Authority::create(CLUSTER, now()).unwrap();
    let signer = authority.fingerprint().unwrap();
    let (begin, name) = (UnixMs(1_000_000_000), Name::config(CLUSTER, 1));
    // One that is good by clocks that differ is renewed as early as any other.
    for (life, half) in [(NAME_LIFE / 7, NAME_LIFE / 14), (NAME_LIFE * 5, NAME_LIFE / 2)] {
        let key = NewKey::generate().unwrap();
        let issued = authority.issue_for(&name, &key.public(), &[], begin, life).unwrap();
        let (own, half) = (key.certified(issued), u64::try_from(half.as_millis()).unwrap());
        assert!(!own.is_due(&signer, begin.plus_ms(half - 1)));
        assert!(own.is_due(&signer, begin.plus_ms(half)));
        assert!(own.is_due("another", begin));
        // The clock was ahead when it was made, and was put right.
        assert!(!own.is_due(&signer, UnixMs(begin.0 - 60_000)));
        assert!(own.is_due(&signer, UnixMs(begin.0 - 7_200_000)));
    }
}

#[test]
fn no_key_shows_in_a_log() {
    let authority = Authority::create(CLUSTER, now()).unwrap();
    let identity = identity(&authority, Name::config(CLUSTER, 1), now());
    let shown = format!("{authority:?} {identity:?}");
    assert!(!shown.contains("PRIVATE"), "{shown}");
}
