//! Alarm rules and contacts that apply to single instances.
//!
//! Rules belong to an instance: they go into the recycle bin with it, and survive a restore in place.
//! Contacts refer to names, and outlive an instance: they must still receive the end of its alarms.

use std::collections::BTreeMap;

use crate::alarms::model::{AlarmState, InstanceAlarmChange, RuleChange};
use crate::state::Rejected;

/// The most rules that instances may override, counted over all instances.
const INSTANCE_RULES_COUNT_MAX: usize = 4096;

impl AlarmState {
    /// The stored change of a rule: the instance's own, or the cluster's if `instance` is empty.
    pub fn rule_change(&self, rule: &str, instance: &str) -> RuleChange {
        let change = match instance {
            "" => self.rules.get(rule),
            _ => self.instance_rules.get(rule).and_then(|changes| changes.get(instance)),
        };
        change.copied().unwrap_or_default()
    }

    /// Removes the changes that an instance has made to rules, and returns them by rule.
    pub(crate) fn take_rules(&mut self, instance: &str) -> BTreeMap<String, RuleChange> {
        let rules = self.instance_rules.iter_mut();
        let taken =
            rules.filter_map(|(rule, all)| Some((rule.clone(), all.remove(instance)?))).collect();
        self.instance_rules.retain(|_, changes| !changes.is_empty());
        taken
    }

    pub(crate) fn give_rules(&mut self, instance: &str, rules: BTreeMap<String, RuleChange>) {
        for (rule, change) in rules {
            self.instance_rules.entry(rule).or_default().insert(instance.to_owned(), change);
        }
    }

    pub(crate) fn change_for_instances(
        &mut self,
        change: &InstanceAlarmChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            InstanceAlarmChange::SetRule { instance, rule, change } => {
                self.set_instance_rule(instance, rule, *change)?;
            }
            InstanceAlarmChange::AddContact {
                instances,
                name,
                address,
                shown,
                severity,
                options,
            } => {
                let added = self.add_recipient(name.clone(), (address, shown, *severity))?;
                added.options.clone_from(options);
                added.instances.clone_from(instances);
            }
        }
        Ok(None)
    }

    fn set_instance_rule(
        &mut self,
        instance: &str,
        rule: &str,
        change: RuleChange,
    ) -> Result<(), Rejected> {
        let none = RuleChange::default();
        let count: usize = self.instance_rules.values().map(BTreeMap::len).sum();
        let is_new = change != none && self.rule_change(rule, instance) == none;
        if is_new && count >= INSTANCE_RULES_COUNT_MAX {
            let text = format!("at most {INSTANCE_RULES_COUNT_MAX} rules of single instances");
            return Err(Rejected::Conflict(text));
        }
        let changes = self.instance_rules.entry(rule.to_owned()).or_default();
        if change == none {
            changes.remove(instance);
        } else {
            changes.insert(instance.to_owned(), change);
        }
        self.instance_rules.retain(|_, changes| !changes.is_empty());
        Ok(())
    }
}
