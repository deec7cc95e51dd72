//! Who may connect: what people may change, what hosts are told, and what becomes of the rules when instances go and come.

use std::net::IpAddr;

use api::{AccessRules, ChangeAccess, ChangeGroup};
use base::{ShardId, Tick};
use planner::access::model::AccessChange;
use planner::access::{AccessNews, change, for_agent, group_change, group_list, shown};
use planner::backups::model::BackupChange;
use planner::observed::Observed;
use planner::restore::model::{Keep, Undeletion};
use planner::state::{AdministrationChange, Command, State};

use crate::state::{apply, create, world};

fn texts(words: &str) -> Vec<String> {
    words.split_whitespace().map(str::to_owned).collect()
}

fn commit(state: &mut State, change: AccessChange) -> Result<(), String> {
    let command = Command::ChangeAdministration(AdministrationChange::Access(change));
    apply(state, command).map(drop).map_err(|rejected| rejected.to_string())
}

fn request(state: &mut State, name: &str, request: &ChangeAccess) -> Result<(), String> {
    match change(state, name, request)? {
        Some(change) => {
            commit(state, AccessChange::Instance { name: name.into(), change: Box::new(change) })
        }
        None => Ok(()),
    }
}

/// `10.0.0.0/8 office -::1`: allow, and deny with a hyphen.
fn edit(state: &mut State, name: &str, words: &str) -> Result<(), String> {
    let (deny, allow): (Vec<String>, Vec<String>) =
        texts(words).into_iter().partition(|word| word.starts_with('-'));
    let deny = deny.iter().map(|word| word[1..].to_owned()).collect();
    request(state, name, &ChangeAccess { allow, deny, ..ChangeAccess::default() })
}

fn set_group(state: &mut State, name: &str, words: &str) -> Result<(), String> {
    let change = group_list(name, &texts(words))?;
    commit(state, AccessChange::Group { name: name.into(), change })
}

fn rules(state: &State, name: &str) -> AccessRules {
    state.access_rules(name).unwrap_or_default()
}

/// Networks that may connect, in the order in which nodes are told.
fn allowed(state: &State, name: &str) -> String {
    let networks: Vec<String> =
        rules(state, name).networks.iter().map(ToString::to_string).collect();
    networks.join(" ")
}

#[test]
fn the_table() {
    for (edits, want) in [
        (&["10.0.0.0/8 ::1"][..], Ok("10.0.0.0/8 ::1")),
        (&["10.1.2.3/8"], Ok("10.0.0.0/8")),
        (&["::ffff:10.1.2.3", "10.1.2.3"], Ok("10.1.2.3")),
        (&["10.0.0.0/8 ::1", "-10.0.0.0/8"], Ok("::1")),
        (&["office 127.0.0.1"], Ok("127.0.0.1 10.1.0.0/16 10.2.0.0/16")),
        (&["office 127.0.0.1", "-office"], Ok("127.0.0.1")),
        (&["0.0.0.0/0"], Ok("0.0.0.0/0")),
        (&["0.0.0.0"], Err("0.0.0.0 is nobody's address; 0.0.0.0/0 is everybody")),
        (&["::"], Err(":: is nobody's address; ::/0 is everybody")),
        (&["-10.0.0.0/8"], Err("10.0.0.0/8 is not in the list of cache")),
        (
            &["10.0.0.0/8", "-10.1.0.0/16"],
            Err("10.1.0.0/16 is not in the list of cache, but 10.0.0.0/8 is, which has it"),
        ),
        (&["10.0.0.0/8", "-office"], Err("group office is not in the list of cache")),
        (
            &["10.0.0.0/8", "-10.0.0.0/8"],
            Err(
                "that is the last entry, and without any everybody may connect: `pollux access open cache` if that is meant",
            ),
        ),
    ] {
        let mut state = world();
        set_group(&mut state, "office", "10.2.0.0/16 10.1.0.0/16").expect("a group");
        let made = edits.iter().try_for_each(|words| edit(&mut state, "cache", words));
        let got = made.map(|()| allowed(&state, "cache"));
        assert_eq!(got.as_deref().map_err(String::as_str), want, "{edits:?}");
    }
}

#[test]
fn a_list_is_opened_by_saying_so() {
    let mut state = world();
    edit(&mut state, "cache", "10.0.0.0/8").expect("a list");
    let open = ChangeAccess {
        networks: Some(Vec::new()),
        groups: Some(Vec::new()),
        ..ChangeAccess::default()
    };
    request(&mut state, "cache", &open).expect("opened");
    assert_eq!(allowed(&state, "cache"), "");
    let revision = state.revision;
    request(&mut state, "cache", &open).expect("it is open");
    assert_eq!(state.revision, revision, "nothing changed, so nobody is told anything");
}

#[test]
fn words_that_are_neither_networks_nor_groups_are_named() {
    let mut state = world();
    let mut why = |words: &str| edit(&mut state, "cache", words).expect_err("refused");
    assert!(why("10.0.0.0/8 home").contains("there is no group \"home\""));
    assert!(why("10.0.0.0/33").contains("\"10.0.0.0/33\""));
    assert!(why("10.0.0.300").contains("\"10.0.0.300\""));
    assert!(edit(&mut state, "nobody", "10.0.0.0/8").is_err());
}

#[test]
fn all_instances_of_a_group_go_by_its_changes() {
    let mut state = world();
    apply(&mut state, create("shop", 0, "127.0.0.1:7001")).expect("create");
    set_group(&mut state, "office", "10.1.0.0/16").expect("a group");
    edit(&mut state, "cache", "office").expect("used");
    edit(&mut state, "shop", "192.0.2.1").expect("another list");
    let versions = |state: &State| ["cache", "shop"].map(|name| rules(state, name).version);
    let before = versions(&state);
    let more = ChangeGroup { add: texts("10.2.0.0/16"), ..ChangeGroup::default() };
    let more = group_change(&state, "office", &more).expect("a change");
    commit(&mut state, AccessChange::Group { name: "office".into(), change: more }).expect("made");
    assert_eq!(allowed(&state, "cache"), "10.1.0.0/16 10.2.0.0/16");
    let after = versions(&state);
    assert!(after[0] > before[0] && after[1] == before[1], "{before:?} {after:?}");
    assert_eq!(state.users_of_group("office"), ["cache"]);

    let remove = || AccessChange::RemoveGroup { name: "office".into() };
    let why = commit(&mut state, remove()).expect_err("it is used");
    assert_eq!(why, "group office is used by cache");
    let empty = group_list("office", &[]).expect("a list");
    let empty = commit(&mut state, AccessChange::Group { name: "office".into(), change: empty });
    assert!(empty.expect_err("it would open cache").contains("at least one network"));
    edit(&mut state, "cache", "10.0.0.0/8 -office").expect("no longer used");
    commit(&mut state, remove()).expect("removed");
    assert!(commit(&mut state, remove()).is_err());
}

fn discard(state: &mut State, name: &str) -> u64 {
    let keep = Keep { ms: 1_000, why: "somebody deleted it".into() };
    let discard = Command::ChangeBackups(BackupChange::Discard { name: name.into(), keep });
    apply(state, discard).expect("to the recycle bin").event.expect("an event")
}

#[test]
fn a_deleted_instance_comes_back_with_its_rules() {
    let mut state = world();
    set_group(&mut state, "office", "10.1.0.0/16").expect("a group");
    edit(&mut state, "cache", "office 127.0.0.1").expect("a list");
    let before = rules(&state, "cache");
    let number = discard(&mut state, "cache");
    apply(&mut state, create("cache", 0, "127.0.0.1:7000")).expect("create");
    assert_eq!(allowed(&state, "cache"), "", "another instance has rules of its own");
    commit(&mut state, AccessChange::RemoveGroup { name: "office".into() })
        .expect("nobody uses it");
    let back = Undeletion {
        number,
        name: "old".into(),
        endpoint: "127.0.0.1:7001".into(),
        taken: Default::default(),
        ended: [ShardId(0)].into(),
        replaces: None,
    };
    let back = Command::ChangeBackups(BackupChange::Undelete(Box::new(back)));
    apply(&mut state, back).expect("back");
    assert_eq!(allowed(&state, "old"), "10.1.0.0/16 127.0.0.1", "it keeps what the group had");
    assert!(rules(&state, "old").version > before.version, "nodes look at the version");
}

#[test]
fn lists_have_bounds() {
    let mut state = world();
    let many = |from: u32, count: u32| -> Vec<String> {
        (from..from + count).map(|number| IpAddr::from(number.to_be_bytes()).to_string()).collect()
    };
    let allow = |state: &mut State, name: &str, allow: Vec<String>| {
        request(state, name, &ChangeAccess { allow, ..ChangeAccess::default() })
    };
    let why = allow(&mut state, "cache", many(1 << 24, 100_001)).expect_err("too many at once");
    assert!(why.contains("100000"), "{why}");
    for part in 0..2 {
        allow(&mut state, "cache", many((1 << 24) + part * 100_000, 100_000)).expect("as many");
    }
    let why = allow(&mut state, "cache", many(1 << 30, 1)).expect_err("too many");
    assert!(why.contains("200000 networks at most"), "{why}");
    assert_eq!(rules(&state, "cache").networks.len(), 200_000);
}

#[test]
fn an_agent_is_told_once() {
    let mut state = world();
    let none = Default::default();
    assert_eq!(for_agent(&state, "a", &none), AccessNews::default());
    edit(&mut state, "cache", "10.0.0.0/8").expect("a list");
    let first = for_agent(&state, "a", &none);
    let held = [("cache".to_owned(), rules(&state, "cache").version)].into();
    assert_eq!((first.new["cache"].clone(), first.same.len()), (rules(&state, "cache"), 0));
    let again = for_agent(&state, "a", &held);
    assert_eq!((again.new.len(), &again.same), (0, &held));
    edit(&mut state, "cache", "::1").expect("another list");
    assert_eq!(for_agent(&state, "a", &held).new["cache"], rules(&state, "cache"));
}

#[test]
fn people_are_told_whom_a_list_locks_out() {
    for (endpoint, params, list, caller, want) in [
        ("127.0.0.1:7000", "", "", "192.0.2.1", ""),
        ("0.0.0.0:7000", "", "", "192.0.2.1", ""),
        ("0.0.0.0:7000", "protected-mode", "", "192.0.2.1", "neither a password nor a list"),
        ("127.0.0.1:7000", "protected-mode", "", "192.0.2.1", ""),
        ("127.0.0.1:7000", "", "10.0.0.0/8", "127.0.0.1", "nobody can connect"),
        ("0.0.0.0:7000", "", "10.0.0.0/8", "10.1.1.1", "programs on the hosts of cache"),
        ("0.0.0.0:7000", "", "127.0.0.1", "192.0.2.1", "your own address, 192.0.2.1"),
        ("0.0.0.0:7000", "", "0.0.0.0/0", "192.0.2.1", "protected mode refuses clients"),
        ("0.0.0.0:7000", "requirepass", "0.0.0.0/0", "192.0.2.1", "only a password"),
    ] {
        let mut state = world();
        let instance = state.instances.get_mut("cache").expect("it is there");
        instance.endpoint = endpoint.into();
        if !params.is_empty() {
            instance.params.insert(params.into(), "no".into());
        }
        edit(&mut state, "cache", list).expect("a list");
        let caller = caller.parse().expect("an address");
        let instance = &state.instances["cache"];
        let access = shown(&state, &Observed::new(Tick(0)), instance, Some(caller));
        let told = access.warnings.join("\n");
        assert!(told.contains(want) && told.is_empty() == want.is_empty(), "{list}: {told}");
    }
}

#[test]
fn health_tells_of_a_list_that_lets_nobody_in() {
    for (endpoint, list, expect) in [
        ("127.0.0.1:7000", "10.0.0.0/8", true),
        ("127.0.0.1:7000", "10.0.0.0/8 ::1", true),
        ("127.0.0.1:7000", "127.0.0.2", false),
        ("127.0.0.1:7000", "0.0.0.0/0", false),
        ("[::1]:7000", "::1", false),
        ("10.0.0.1:7000", "192.168.0.0/16", false),
    ] {
        let mut state = world();
        let name = state.instances.keys().next().expect("an instance").clone();
        endpoint.clone_into(&mut state.instances.get_mut(&name).expect("found above").endpoint);
        edit(&mut state, &name, list).expect("a good list");
        let status = planner::status::status(&state, &Observed::new(Tick(0)), Tick(0));
        let told =
            planner::status::health::report(&status, Some(&name)).expect("it is there").problems;
        assert_eq!(told.concat().contains("nobody can connect"), expect, "{endpoint} {list}");
    }
}
