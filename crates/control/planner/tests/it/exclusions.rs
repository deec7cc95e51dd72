//! Walks the table of what excludes what with the real commands, and keeps its page of the manual current.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use api::{Capabilities, Capability, CopyOptions, CreateGlobal, Edition, Ending, ScaleRequest};
use base::Tick;
use planner::backups::model::BackupChange;
use planner::exclusions::{Feature, PAIRS, Rule};
use planner::global::actions;
use planner::migration::model::MigrationChange;
use planner::observed::Observed;
use planner::resharding::model::SlotChange;
use planner::resharding::scaling;
use planner::state::{Command, State};
use planner::upgrades::model::UpgradeChange;

use crate::backups::{halves, restoration};
use crate::global::fleet::access;
use crate::sharded::{create_cluster, hosts};
use crate::state::apply;

/// These features begin only together with their instance.
const AT_CREATION: [Feature; 3] = [Feature::Import, Feature::Loading, Feature::BackupPolicy];

/// An instance `shop` of one shard with proxies, which has this feature.
fn instance_with(feature: Feature) -> State {
    let mut state = hosts(&["a", "b", "c"]);
    apply(&mut state, create_cluster(1, 2, &[])).expect("created");
    match feature {
        Feature::Import => {
            _ = state.sources.insert("shop".into(), crate::cutover::source(Ending::No))
        }
        Feature::Loading => _ = state.replacing.insert("shop".into(), "former".into()),
        Feature::BackupPolicy => {}
        _ => begin(&mut state, feature).expect("begun"),
    }
    state
}

fn order_backup(instance: String) -> Command {
    Command::ChangeBackups(BackupChange::Order { instance, id: "1".into(), due: None })
}

fn begin(state: &mut State, feature: Feature) -> Result<(), String> {
    let (name, instance) = ("shop".to_owned(), &state.instances["shop"]);
    let set = |parameter: &str, value: &str| Command::ChangeSettings {
        name: "shop".into(),
        version: instance.settings.version,
        params: [(parameter.into(), Some(value.into()))].into(),
        users: BTreeMap::new(),
        what: String::new(),
        by: String::new(),
    };
    let command = match feature {
        Feature::Transactions => set("cross-slot-transactions", "atomic"),
        Feature::KeyGroups => set("keep-together", "q:*"),
        Feature::AutoGroups => {
            let (found, mut command) = ("q:a:* r:*".to_owned(), set("keep-together-auto", "yes"));
            if let Command::ChangeSettings { params, .. } = &mut command
                && !state.uses(instance, Feature::Migration)
            {
                params.insert("keep-together-found".into(), Some(found));
            }
            command
        }
        Feature::Cache => set("proxy-cache-bytes", "1000"),
        Feature::ReplicaReads => set("read-replicas", "yes"),
        Feature::Regions => {
            let request =
                CreateGlobal { name: "orders".into(), instance: name, ..CreateGlobal::default() };
            let global = actions::create(
                (state, &Observed::new(Tick(0))),
                &request,
                (access(), "site".into()),
            );
            global.map_err(|error| error.message)?.store(None)
        }
        Feature::Migration => {
            let (server, options) = (Box::default(), CopyOptions::default());
            Command::ChangeMigration {
                name,
                change: MigrationChange::Start { server, options, enables_events: false },
            }
        }
        Feature::RestoreInPlace => {
            Command::ChangeBackups(restoration("shop.restored", halves(), Some("shop")))
        }
        Feature::Scaling => {
            scaling::plan(
                state,
                instance,
                &ScaleRequest { shards: Some(2), ..ScaleRequest::default() },
            )?;
            let (silent, taken) = Default::default();
            Command::ChangeSlots(SlotChange::SetShards {
                name,
                shards: 2,
                hash_seeds: vec![2],
                silent,
                taken,
            })
        }
        Feature::EditionChange => Command::StartConversion {
            name,
            edition: Edition::Standard,
            proxies: 0,
            silent: [].into(),
        },
        Feature::Upgrade => {
            Command::ChangeUpgrade(Box::new(UpgradeChange::Begin(crate::upgrades::terms(false))))
        }
        Feature::Autoscaling => Command::SetAutoscaling {
            name,
            policy: Some(api::Autoscaling::default()),
            by: String::new(),
        },
        Feature::NoDisk => set("persistence", "none"),
        Feature::Backup => order_backup(name),
        Feature::Feeds => set("feeds", "all=*"),
        Feature::Import | Feature::Loading | Feature::BackupPolicy => {
            unreachable!("{feature:?} needs another instance")
        }
    };
    apply(state, command).map(drop).map_err(|rejected| rejected.to_string())
}

#[test]
fn each_pair_begins_or_is_refused_with_its_reason_before_anything_changes() {
    let all = || Feature::ALL.into_iter();
    for first in all() {
        let before = instance_with(first);
        for second in all().filter(|it| *it != first && !AT_CREATION.contains(it)) {
            let mut state = before.clone();
            let is_right = match (begin(&mut state, second), first.refusal(second)) {
                (Ok(()), None) => {
                    let ends_first = (first, second) == (Feature::Backup, Feature::NoDisk);
                    [first, second].map(|it| state.uses(&state.instances["shop"], it))
                        == [!ends_first, true]
                }
                (Err(text), Some(why)) => text.contains(why) && state == before,
                other => panic!("{first:?}, then {second:?}: {other:?}"),
            };
            assert!(is_right, "{first:?}, then {second:?}");
        }
    }
}

#[test]
fn a_setting_that_disables_another_setting_says_so() {
    let check = |first, name: &str, value: &str| {
        instance_with(first)
            .check_settings("shop", &[(name.into(), Some(value.into()))].into())
            .unwrap()
            .concat()
    };
    let warning = "`proxy-cache-bytes` has no effect with `read-replicas yes`";
    assert!(check(Feature::Cache, "read-replicas", "yes").starts_with(warning));
    assert!(check(Feature::ReplicaReads, "proxy-cache-bytes", "9").starts_with(warning));
    assert_eq!(check(Feature::Cache, "read-replicas", "no"), "");
    assert!(
        check(Feature::Cache, "persistence", "none").starts_with("the backup policy has no effect")
    );
}

#[test]
fn automatic_groups_give_way_to_the_users_groups_and_stay_during_a_migration() {
    let mut state = instance_with(Feature::AutoGroups);
    for (feature, expected) in [(Feature::Cache, "q:a:* r:*"), (Feature::KeyGroups, "q:* r:*")] {
        begin(&mut state, feature).unwrap();
        let instance = &state.instances["shop"];
        for params in [state.params_of_nodes(instance), state.params_of_proxies(instance)] {
            assert_eq!(params["keep-together"], expected);
        }
    }
    begin(&mut state, Feature::Migration).unwrap();
    assert!(state.check_settings("shop", &[("keep-together-auto".into(), None)].into()).is_err());
}

#[test]
fn the_page_is_current() {
    let mut page = String::new();
    for (rule, title, header) in [
        (Rule::Excludes, "Refused in both orders", "this | and this | because"),
        (
            Rule::Refuses,
            "Refused in one order",
            "during this | this cannot begin or change | because",
        ),
        (Rule::Disables, "Accepted with a warning", "with this | this has no effect | because"),
        (Rule::Works, "Allowed", "this | and this | what to expect"),
    ] {
        writeln!(page, "\n## {title}\n\n| {header} |\n|---|---|---|").unwrap();
        for (first, _, second, why) in PAIRS.iter().filter(|row| row.1 == rule) {
            writeln!(page, "| {} | {} | {why} |", first.name(), second.name()).unwrap();
        }
    }
    page += "\nAll other pairs of these features are allowed:\n\n";
    Feature::ALL.iter().for_each(|feature| writeln!(page, "- {}", feature.name()).unwrap());
    tidy::pages::check("reference/combinations.md", &page);
}

#[test]
fn a_global_instance_has_atomic_transactions_unless_a_process_is_too_old() {
    let mut state = instance_with(Feature::Transactions);
    begin(&mut state, Feature::Regions).unwrap();
    let old = Capabilities::ALL - Capability::GlobalTransactions;
    for (common, expect) in [(Capabilities::NONE, true), (old, false), (Capabilities::ALL, true)] {
        apply(&mut state, Command::SetCapabilities { common }).unwrap();
        let instance = &state.instances["shop"];
        for params in [state.params_of_nodes(instance), state.params_of_proxies(instance)] {
            assert_eq!(params.contains_key("cross-slot-transactions"), expect, "{common}");
        }
    }
}

#[test]
fn the_switches_of_a_region_do_not_follow_the_capabilities_of_its_own_cluster() {
    let mut state = instance_with(Feature::Transactions);
    apply(&mut state, Command::SetCapabilities { common: Capabilities::ALL }).unwrap();
    let takes_json =
        |state: &State| state.params_of_nodes(&state.instances["shop"]).contains_key("enable-json");
    assert!(takes_json(&state));
    begin(&mut state, Feature::Regions).unwrap();
    assert!(!takes_json(&state));
}
