//! Users, their rules, and what a command may touch: the access control lists (ACL) of Redis.
//!
//! ```text
//!   ACL SETUSER, `user` lines, aclfile, config servers --rules--> User (never changed, only replaced)
//!                                                                   |- passwords   SHA-256
//!                                                                   `- selectors   commands, keys, channels
//!   check(user, spec, args) --> Ok | Denial --> counted and noted in the AclLog
//!                  `- keys and channels among the arguments: catalog
//! ```
//!
//! This crate knows no connection, no file and no clock: the caller passes in the user of a connection and the time.
//!
//! Invariants
//! - The user `default` is always there.
//! - Passwords are kept as hashes only, and compared in constant time.

mod check;
mod instance;
mod log;
mod password;
mod rules;
mod selector;
mod user;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use check::{Denial, check, may_read_every_key, may_read_key, may_use_prefix};
pub use instance::{changed_rules, users_of_instance};
pub use log::{AclLog, Context, Denials, Incident, LogEntry, Reason};
pub use password::hash_password;
pub use rules::{Problem, RuleError, has_spaces, parse_rules};
pub use selector::find_category;
pub use user::{SelectorRules, User};

/// Name of the user that every connection starts as.
pub const DEFAULT_USER: &[u8] = b"default";

/// All users of a node, and what was denied to them.
#[derive(Debug)]
pub struct Acl {
    /// By name, in the order in which ACL LIST shows them.
    users: BTreeMap<Box<[u8]>, Arc<User>>,
    /// New selectors may use every channel (`acl-pubsub-default allchannels`).
    opens_channels: bool,
    pub log: AclLog,
}

impl Default for Acl {
    /// The default user alone, with all permissions and without a password.
    fn default() -> Acl {
        Acl::new(b"")
    }
}

impl Acl {
    /// The default user alone, with all permissions. An empty password means that none is needed (`requirepass`).
    pub fn new(default_password: &[u8]) -> Acl {
        let mut acl = Acl { users: BTreeMap::new(), opens_channels: false, log: AclLog::default() };
        acl.insert(Arc::new(User::default_user(default_password)));
        acl
    }

    /// Applies the parameters for all users: whether `acl-pubsub-default` is `allchannels`, and `acllog-max-len`.
    pub fn configure(&mut self, opens_channels: bool, log_entries_max: u64) {
        self.opens_channels = opens_channels;
        self.log.set_bound(log_entries_max);
    }

    pub fn user(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    pub fn default_user(&self) -> &Arc<User> {
        self.users.get(DEFAULT_USER).expect("the default user is never removed")
    }

    /// All users, by name.
    pub fn users(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.users.values()
    }

    /// Whether a connection needs no login: the default user is on and asks for no password.
    pub fn is_open(&self) -> bool {
        self.default_user().is_open()
    }

    /// The user if name and password are right and the user is enabled.
    pub fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<&Arc<User>> {
        self.user(name).filter(|user| user.accepts(password))
    }

    /// The user `name` (a new one if there is none) with the rules added; nothing is changed yet.
    pub fn changed_user(&self, name: &[u8], words: &[&[u8]]) -> Result<User, RuleError> {
        let mut user = match self.user(name) {
            Some(user) => User::clone(user),
            None => User::new(name, self.opens_channels),
        };
        for rule in rules::parse_rules(words)? {
            user.apply(&rule, self.opens_channels)
                .map_err(|problem| RuleError::Rule { rule, problem })?;
        }
        Ok(user)
    }

    /// Adds a user, or replaces the one with the same name, which is returned.
    pub fn insert(&mut self, user: Arc<User>) -> Option<Arc<User>> {
        self.users.insert(user.name().into(), user)
    }

    /// Removes a user. The default user cannot be removed.
    pub fn remove(&mut self, name: &[u8]) -> Option<Arc<User>> {
        if name == DEFAULT_USER {
            return None;
        }
        self.users.remove(name)
    }

    /// Every user as a line of an aclfile, `user` included, without line break.
    pub fn lines(&self) -> impl Iterator<Item = Vec<u8>> {
        self.users().map(|user| user.line())
    }
}

#[cfg(test)]
mod tests;
