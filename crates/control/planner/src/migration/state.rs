//! Applies the commands of migrations.

use api::{EventKind, MigrationGoal};
use base::{Epoch, UnixMs};

use super::model::{Migration, MigrationChange, MigrationPhase};
use crate::exclusions::Feature;
use crate::operations::model::Phase;
use crate::state::{Rejected, State};

impl State {
    pub(crate) fn change_migration(
        &mut self,
        at: UnixMs,
        name: &str,
        change: &MigrationChange,
    ) -> Result<Option<u64>, Rejected> {
        let order = self.revision + 1;
        let mut migration = match change {
            MigrationChange::Start { server, options, enables_events } => {
                self.check_may_migrate(name)?;
                Migration {
                    server: (**server).clone(),
                    options: options.clone(),
                    enables_events: *enables_events,
                    is_cut_over: false,
                    since: (order, at),
                    goal: MigrationGoal::Follow,
                    order,
                    uses_fence: None,
                    complete_keys: None,
                    paused: None,
                }
            }
            _ => self.migration(name)?.clone(),
        };
        if let Some(why) = self.obstacle(name, &migration, change) {
            return Err(Rejected::Conflict(why));
        }
        let (server, mut event) = (migration.server.to_string(), None);
        match *change {
            MigrationChange::Start { .. } => {
                event = Some(format!("instance {name} begins to copy the keys of {server}"))
            }
            MigrationChange::Set(ref wanted) => {
                let options = &mut migration.options;
                options.bytes_per_second =
                    wanted.bytes_per_second.unwrap_or(options.bytes_per_second);
                options.skip_unknown_types =
                    wanted.skip_unknown_types.unwrap_or(options.skip_unknown_types);
                options.check().map_err(Rejected::Conflict)?;
            }
            MigrationChange::Login(ref login) => {
                migration.server =
                    migration.server.with_login(login).map_err(Rejected::Conflict)?;
            }
            MigrationChange::Complete { keys, .. } => migration.complete_keys = Some(keys),
            MigrationChange::Pause(ref why) => migration.paused = Some(why.clone()),
            MigrationChange::Begin { goal, .. } => {
                migration.goal = goal;
                if migration.paused.take_if(|_| goal == MigrationGoal::Repair).is_some() {
                    migration.complete_keys = None;
                }
            }
            MigrationChange::Drain { fences } => {
                migration.goal = MigrationGoal::Drain;
                if !migration.is_cut_over && (fences || migration.uses_fence.is_some()) {
                    migration.uses_fence = Some(fences);
                }
            }
            MigrationChange::Replace(ref replaced) => self.stand_in_for(name, replaced)?,
            MigrationChange::Resume => migration.goal = MigrationGoal::Follow,
            MigrationChange::Switch { keys, .. } => {
                (migration.is_cut_over, migration.since) = (!migration.is_cut_over, (order, at));
                (migration.goal, migration.complete_keys) = (MigrationGoal::Follow, Some(keys));
                event = Some(match migration.is_cut_over {
                    true => format!("instance {name} takes the writes instead of {server}"),
                    false => format!("{server} takes the writes again, instead of instance {name}"),
                });
            }
            MigrationChange::End { .. } => {
                event = Some(format!("the migration from {server} to instance {name} has ended"))
            }
        }
        match change {
            MigrationChange::End { .. } | MigrationChange::Switch { ends: true, .. } => {
                self.migrations.remove(name)
            }
            MigrationChange::Complete { .. } => self.migrations.insert(name.to_owned(), migration),
            _ => self.migrations.insert(name.to_owned(), Migration { order, ..migration }),
        };
        Ok(event.map(|message| self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }

    /// The new instance has a port of its own, so it admits only the users and networks of the replaced instance.
    fn stand_in_for(&mut self, name: &str, replaced: &str) -> Result<(), Rejected> {
        let mut new = self.living(name)?.clone();
        new.settings.users.clone_from(&self.living(replaced)?.settings.users);
        self.begin_replacing(&new, replaced)?;
        self.instances.insert(name.to_owned(), new);
        self.give_access(name, self.access_of(replaced));
        Ok(())
    }

    /// Whether the instance is still copying the file of a restore in place.
    pub fn is_loading_file(&self, name: &str) -> bool {
        self.replacing.contains_key(name) && self.migrations.contains_key(name)
    }

    pub fn migration(&self, name: &str) -> Result<&Migration, Rejected> {
        self.living(name)?;
        self.migrations
            .get(name)
            .ok_or_else(|| Rejected::NotFound(format!("migration into instance {name}")))
    }

    pub fn check_may_migrate(&self, name: &str) -> Result<(), Rejected> {
        let instance = self.living(name)?;
        self.check_not_migrating(name)?;
        if self.unsure.contains(name) {
            return Err(Rejected::Conflict(format!("instance {name} is being restored")));
        }
        self.check_may_begin(instance, Feature::Migration)
    }

    /// Refuses a change that the migration would replicate to the source, or that would leave the source fenced.
    pub(crate) fn check_not_migrating(&self, name: &str) -> Result<(), Rejected> {
        let Some(Migration { server, is_cut_over, .. }) = self.migrations.get(name) else {
            return Ok(());
        };
        let option = if *is_cut_over { "" } else { " --without-cutover" };
        Err(Rejected::Conflict(format!(
            "instance {name} is in a migration from {server}: run `pollux migrate finish {name}{option}` first"
        )))
    }

    /// The epoch of each shard.
    pub fn epochs_of(&self, name: &str) -> Vec<Epoch> {
        let shards = self.instances.get(name).into_iter().flat_map(|instance| &instance.shards);
        shards.filter_map(|id| self.shards.get(id)).map(|shard| shard.epoch).collect()
    }

    fn obstacle(
        &self,
        name: &str,
        migration: &Migration,
        change: &MigrationChange,
    ) -> Option<String> {
        use MigrationChange::{Begin, Complete, Drain, End, Switch};
        let mut running =
            self.operations.running().filter(|it| it.instance.as_deref() == Some(name));
        let running = running.find(
            |it| matches!(&it.phase, Phase::Migrate(phase) if *phase != MigrationPhase::FirstCopy),
        );
        if let (Begin { .. } | End { .. }, Some(other)) = (change, running) {
            return Some(format!("operation {} is still running: {}", other.id, other.description));
        }
        Some(match change {
            Begin { .. } | End { .. } | MigrationChange::Set(_) | MigrationChange::Login(_)
                if self.is_loading_file(name) =>
            {
                format!("instance {name} belongs to a restore: see `pollux operation list`")
            }
            Begin { is_cut_over: true, .. } if !migration.is_cut_over => {
                format!("{} takes the writes already", migration.server)
            }
            Begin { is_cut_over: false, .. } if migration.is_cut_over => {
                format!("instance {name} takes the writes already")
            }
            Begin { goal: MigrationGoal::Prepare, .. } | Drain { .. } | Switch { .. }
                if self.scalings.contains_key(name) =>
            {
                format!("instance {name} is being scaled: wait until that is done")
            }
            Complete { order, .. } | Switch { order, .. } if *order != migration.order => {
                "the migration has a newer order".to_owned()
            }
            Switch { epochs, .. } if *epochs != self.epochs_of(name) => {
                format!("a master of instance {name} has changed")
            }
            End { without_cutover: false } if !migration.is_cut_over => format!(
                "{} takes the writes. To stay there, say --without-cutover. To move to the instance, run `pollux migrate cutover {name}` first",
                migration.server
            ),
            _ => return None,
        })
    }
}
