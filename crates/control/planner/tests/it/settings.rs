//! Changes of parameters and users: what becomes of them, and when they are refused.

use api::{Capabilities, Capability, ChangeUser, Edition};
use base::UnixMs;
use planner::instances::settings::{Wanted, change, first_params, shown};
use planner::state::{Command, Proposal, Rejected, State};
use protocol::parameters::{MODULE_SWITCHES, Values};

use crate::state::{apply, create, world};

/// `timeout=1 -databases alice:on alice:-`: set, unset, change a user, remove one.
fn wanted(words: &str) -> Wanted<'static> {
    let mut wanted = Wanted { by: "a person", ..Wanted::default() };
    for word in words.split_whitespace() {
        if let Some((name, value)) = word.split_once('=') {
            wanted.set.insert(name.into(), value.into());
        } else if let Some((name, rule)) = word.split_once(':') {
            let rules = (rule != "-").then(|| vec![rule.to_owned()]);
            wanted.users.push(ChangeUser { name: name.into(), rules });
        } else {
            wanted.unset.insert(word[1..].into());
        }
    }
    wanted
}

/// Makes the changes one after another; what the instance has then, or the refusal.
fn after(state: &mut State, changes: &[&str]) -> Result<String, String> {
    for words in changes {
        if let Some(command) = change(&state.instances["cache"], &wanted(words))? {
            apply(state, command).map_err(|rejected| rejected.to_string())?;
        }
    }
    let instance = &state.instances["cache"];
    let entries = instance.params.iter().chain(&instance.settings.users);
    let text: Vec<String> = entries.map(|(name, value)| format!("{name}={value}")).collect();
    Ok(format!("{}: {}", instance.settings.version, text.join(", ")))
}

#[test]
fn the_table() {
    for (changes, want) in [
        (&["TIMEOUT=1"][..], Ok("1: timeout=1")),
        (&["timeout=1", "timeout=1"], Ok("1: timeout=1")),
        (&["timeout=1", "timeout=2 requirepass=s"], Ok("2: requirepass=s, timeout=2")),
        (&["timeout=1", "-Timeout"], Ok("2: ")),
        (&["-timeout"], Ok("0: ")),
        // Without these parameters, an instance has the values of older releases.
        (&["proxy-order=full", "-proxy-order"], Ok("2: proxy-order=data-first")),
        (&["-enable-json", "-enable-json"], Ok("1: enable-json=yes")),
        (&["redis-version=8.0", "redis-version="], Ok("2: ")),
        // Files are read again.
        (&["tls-cert-file=f", "tls-cert-file=f"], Ok("2: tls-cert-file=f")),
        (
            &["alice:on", "alice:+get", "bob:off", "bob:-"],
            Ok("4: alice=on sanitize-payload resetchannels -@all +get"),
        ),
        // The password of the default user follows `requirepass`, whatever rules that one has.
        (
            &["default:on", "requirepass=s", "-requirepass"],
            Ok("3: default=on nopass sanitize-payload ~* &* +@all"),
        ),
        // As in a restored instance: the password is only in the rules.
        (&["default:>s", "-requirepass"], Ok("2: default=on nopass sanitize-payload ~* &* +@all")),
        (&["timout=1"], Err("there is no parameter \"timout\"; did you mean timeout?")),
        (&["-nonsense"], Err("there is no parameter \"nonsense\"")),
        (&["timeout=bad"], Err("timeout: argument couldn't be parsed into an integer")),
        (&["databases=1"], Err("databases: it can be set only when an instance is created")),
        (&["timeout=1 -timeout"], Err("timeout is to be set and unset")),
        (&["bob:-"], Err("there is no user \"bob\"")),
        (&["default:-"], Err("the default user cannot be removed; `off` closes it")),
    ] {
        let got = after(&mut world(), changes);
        assert_eq!(got.as_deref().map_err(String::as_str), want, "{changes:?}");
    }
}

#[test]
fn the_tls_port_changes_in_each_edition() {
    let other_port =
        Err("port: the port of an instance is changed with `pollux instance set NAME --port N`");
    let alone =
        Err("port: to refuse clients without TLS, use: pollux instance set cache tls-required=yes");
    let no_port = Err("tls-required=yes needs a tls-port. Change both parameters together");
    let required = Ok("1: tls-port=6401, tls-required=yes");
    for (changes, without, with) in [
        (&["tls-port=6401"][..], Ok("1: tls-port=6401"), Ok("1: tls-port=6401")),
        (&["tls-port=6401 tls-required=yes"], required, required),
        (&["tls-required=yes"], no_port, no_port),
        (&["tls-port=6401 tls-required=yes", "-tls-port"], no_port, no_port),
        (&["port=0"], alone, Ok("1: port=0")),
        (&["port=0 tls-port=6401", "-port"], alone, Ok("2: tls-port=6401")),
        (&["port=7"], other_port, other_port),
    ] {
        for (edition, want) in [(Edition::Standard, without), (Edition::Cluster, with)] {
            let mut state = world();
            state.instances.get_mut("cache").expect("instance").edition = edition;
            let got = after(&mut state, changes);
            assert_eq!(got.as_deref().map_err(String::as_str), want, "{edition} {changes:?}");
        }
    }
}

#[test]
fn a_master_of_an_older_version_keeps_its_tls_port() {
    let mut older = wanted("tls-port=6401");
    older.lacking = api::Capability::LiveTls.into();
    let refusal = change(&world().instances["cache"], &older).expect_err("no master would follow");
    assert!(refusal.contains("Upgrade all hosts"), "{refusal}");
}

#[test]
fn what_an_older_version_took_stays_and_can_be_taken_out() {
    let mut state = world();
    let params = &mut state.instances.get_mut("cache").expect("instance").params;
    params.extend([("Timeout".into(), "1".into()), ("wrong".into(), "1".into())]);
    assert_eq!(
        after(&mut state, &["requirepass=s"]).expect("changed"),
        "1: Timeout=1, requirepass=s, wrong=1"
    );
    assert_eq!(
        after(&mut state, &["timeout=2 -wrong"]).expect("changed"),
        "2: requirepass=s, timeout=2"
    );
}

#[test]
fn of_two_changes_at_a_time_none_is_lost() {
    let mut state = world();
    let plan = |state: &State, words| {
        change(&state.instances["cache"], &wanted(words)).expect("possible").expect("new")
    };
    let (first, second) = (plan(&state, "timeout=1"), plan(&state, "requirepass=s"));
    apply(&mut state, first).expect("applied");
    let refused = apply(&mut state, second).expect_err("it does not know of the first");
    assert!(matches!(refused, Rejected::Conflict(_)), "{refused}");
}

#[test]
fn secrets_are_in_no_history_and_no_event() {
    let mut state = world();
    after(&mut state, &["requirepass=s3cret timeout=7", "alice:>s3cret"]).expect("changed");
    let shown = shown(&state, &state.instances["cache"]);
    let text = format!("{shown:?} {:?}", state.events);
    assert!(text.contains("timeout 7 (was the default)") && !text.contains("s3cret"), "{text}");
    assert!(shown.users["alice"].contains(" #... "), "{text}");
}

#[test]
fn parameters_of_a_new_instance_are_checked() {
    let first =
        |name: &str, value: &str| first_params(&[(name.to_owned(), value.to_owned())].into());
    assert_eq!(
        first("DATABASES", "1").expect("at the start"),
        [("databases".into(), "1".into())].into()
    );
    assert!(first("timout", "1").is_err() && first("timeout", "bad").is_err());
}

#[test]
fn a_state_of_an_earlier_version_has_no_history() {
    let mut state = State::default();
    apply(&mut state, Command::JoinHost { host: "h".into(), place: Default::default() })
        .expect("h");
    apply(&mut state, create("cache", 1, "127.0.0.1:7000")).expect("cache");
    let mut json = serde_json::to_value(&state).expect("JSON");
    json["instances"]["cache"].as_object_mut().expect("an object").remove("settings");
    let mut old: State = serde_json::from_value(json).expect("an older state");
    assert_eq!(old, state);
    let command = change(&old.instances["cache"], &wanted("timeout=1")).expect("possible");
    old.apply(&Proposal { at: UnixMs(1), command: command.expect("new") }).expect("applied");
}

#[test]
fn users_are_limited_by_their_total_size_only() {
    let mut state = world();
    let many: Vec<String> = (0..2_000).map(|number| format!("user-{number}:on")).collect();
    let long = format!("user-0:{}", "~".repeat(1 << 20));
    after(&mut state, &[&many.join(" "), &long]).expect("many users, and long rules");
    assert_eq!(state.instances["cache"].settings.users.len(), 2_000);
    let huge = format!("user-1:{}", "~".repeat(15 << 20));
    let refused = after(&mut state, &[&huge]).map(drop).expect_err("too much");
    assert!(refused.contains("16 MiB"), "{refused}");
}

#[test]
fn a_default_that_a_process_lacks_is_not_stored() {
    let mut state = world();
    after(&mut state, &["proxy-order=full"]).unwrap();
    let wanted = Wanted { lacking: Capability::DataFirstOrder.into(), ..wanted("-proxy-order") };
    let command = change(&state.instances["cache"], &wanted).unwrap().unwrap();
    apply(&mut state, command).unwrap();
    assert!(state.instances["cache"].params.is_empty());
    assert_eq!(shown(&state, &state.instances["cache"]).params["proxy-order"], "wakeups");
}

#[test]
fn the_switches_of_an_older_instance_follow_the_committed_capabilities() {
    let mut state = world();
    after(&mut state, &["enable-bloom=no"]).unwrap();
    let switches = |state: &State| {
        let values = Values::with(&state.params_of_nodes(&state.instances["cache"])).0;
        MODULE_SWITCHES.map(|name| values.is_on(name))
    };
    assert_eq!(switches(&state), [false; 3]);
    let common = Capabilities::ALL - Capability::Search;
    apply(&mut state, Command::SetCapabilities { common }).unwrap();
    assert_eq!(switches(&state), [false, true, false]);
}
