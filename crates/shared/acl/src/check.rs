//! Checks whether a user may run a command with its keys and channels.

use std::collections::BTreeSet;

use base::number::parse_i64;
use catalog::{Arguments, Category, Channels, CommandSpec, Flag, KeyFlag, KeyFlags};

use super::selector::{KeyUse, Selector};
use super::user::User;

/// What a user lacks the permission for. When several selectors deny a command, the largest denial is reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Denial {
    /// The command itself.
    Command,
    /// A database that the command uses.
    Database,
    /// The key at this position.
    Key { at: usize },
    /// The channel at this position.
    Channel { at: usize },
}

impl Denial {
    /// The object that was denied: the command's name, a key or a channel.
    pub fn object<'a, A: Arguments + ?Sized>(self, spec: &'a CommandSpec, args: &'a A) -> &'a [u8] {
        match self {
            Denial::Command | Denial::Database => spec.name.as_bytes(),
            Denial::Key { at } | Denial::Channel { at } => args.at(at),
        }
    }

    /// The error for the client, without its code `NOPERM`.
    pub fn text(self, user: &User, spec: &CommandSpec) -> String {
        match self {
            Denial::Command => {
                let name = String::from_utf8_lossy(user.name());
                format!("User {name} has no permissions to run the '{}' command", spec.name)
            }
            Denial::Database => "No permissions to access database".to_owned(),
            Denial::Key { .. } => "No permissions to access a key".to_owned(),
            Denial::Channel { .. } => "No permissions to access a channel".to_owned(),
        }
    }

    /// The error with the name of the key or channel, which only administrators may see (ACL DRYRUN).
    pub fn detail<A: Arguments + ?Sized>(
        self,
        user: &User,
        spec: &CommandSpec,
        args: &A,
    ) -> Vec<u8> {
        let kind: &[u8] = match self {
            Denial::Command | Denial::Database => return self.text(user, spec).into_bytes(),
            Denial::Key { .. } => b"' key",
            Denial::Channel { .. } => b"' channel",
        };
        let object = self.object(spec, args);
        [b"User ".as_slice(), user.name(), b" has no permissions to access the '", object, kind]
            .concat()
    }

    /// The error of EXEC when a queued command is no longer allowed, without its code `NOPERM`.
    pub fn text_in_exec(self) -> String {
        let reason = match self {
            Denial::Command => "no permission to execute the command or subcommand",
            Denial::Database => "no permission to access the database",
            Denial::Key { .. } => "no permission to touch the specified keys",
            Denial::Channel { .. } => {
                "no permission to access one of the channels used as arguments"
            }
        };
        format!(
            "ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command \
             is no longer allowed for the following reason: {reason}"
        )
    }
}

/// Whether `user` may run the command: one of the selectors allows it with all its keys and channels.
/// `args` begins with the command's name and has as many words as the command accepts.
/// `db`: the selected database. `None`: the caller checks the command again when the database is known.
pub fn check<A: Arguments + ?Sized>(
    user: &User,
    db: Option<u16>,
    spec: &CommandSpec,
    args: &A,
) -> Result<(), Denial> {
    if user.is_unrestricted() {
        return Ok(());
    }
    let mut keys = None;
    let mut worst = Denial::Command;
    for selector in user.selectors() {
        match check_selector(selector, db, spec, args, &mut keys) {
            Ok(()) => return Ok(()),
            Err(denial) => worst = worst.max(denial),
        }
    }
    Err(worst)
}

/// Whether one selector allows both the command and reading all keys (SORT ... BY, GET).
pub fn may_read_every_key<A: Arguments + ?Sized>(
    user: &User,
    db: Option<u16>,
    spec: &CommandSpec,
    args: &A,
) -> bool {
    may_use_prefix(user, db, spec, args, (b"", KeyFlag::Access))
}

/// Whether one selector allows both the command and this use of all keys with a prefix (search indexes).
pub fn may_use_prefix<A: Arguments + ?Sized>(
    user: &User,
    db: Option<u16>,
    spec: &CommandSpec,
    args: &A,
    (prefix, flag): (&[u8], KeyFlag),
) -> bool {
    let wanted = KeyUse::of(KeyFlags::of(&[flag]));
    allows_with(user, db, spec, args, |selector| selector.allows_every_key(prefix, wanted))
}

/// Whether one selector allows both the command and reading a key that the command does not name (a change feed).
pub fn may_read_key<A: Arguments + ?Sized>(
    user: &User,
    (db, key): (u16, &[u8]),
    spec: &CommandSpec,
    args: &A,
) -> bool {
    let wanted = KeyUse::of(KeyFlags::of(&[KeyFlag::Access]));
    allows_with(user, Some(db), spec, args, |selector| selector.allows_key(key, wanted))
}

fn allows_with<A: Arguments + ?Sized>(
    user: &User,
    db: Option<u16>,
    spec: &CommandSpec,
    args: &A,
    allows_more: impl Fn(&Selector) -> bool,
) -> bool {
    let mut keys = None;
    user.is_unrestricted()
        || user.selectors().iter().any(|selector| {
            allows_more(selector) && check_selector(selector, db, spec, args, &mut keys).is_ok()
        })
}

/// Positions and uses of keys, found once for all selectors.
type Keys = Vec<(usize, KeyUse)>;

fn check_selector<A: Arguments + ?Sized>(
    selector: &Selector,
    db: Option<u16>,
    spec: &CommandSpec,
    args: &A,
    keys: &mut Option<Keys>,
) -> Result<(), Denial> {
    let argument_at = if spec.container().is_some() { 2 } else { 1 };
    let argument = (argument_at < args.count()).then(|| args.at(argument_at));
    if !spec.has(Flag::NoAuth) && !selector.allows_command(spec, argument) {
        return Err(Denial::Command);
    }
    if selector.databases().is_some_and(|allowed| !stays_within(allowed, db, spec, args)) {
        return Err(Denial::Database);
    }
    if !selector.allows_all_keys() && !spec.keys.is_empty() {
        let keys = keys.get_or_insert_with(|| keys_of(spec, args));
        let denied = keys.iter().find(|(at, wanted)| !selector.allows_key(args.at(*at), *wanted));
        if let Some((at, _)) = denied {
            return Err(Denial::Key { at: *at });
        }
    }
    if !selector.allows_all_channels() {
        let Channels { mut at, are_patterns } = catalog::channels(spec, args.count());
        if let Some(at) = at.find(|at| !selector.allows_channel(args.at(*at), are_patterns)) {
            return Err(Denial::Channel { at });
        }
    }
    Ok(())
}

/// Whether the command uses only the `allowed` databases.
fn stays_within<A: Arguments + ?Sized>(
    allowed: &BTreeSet<i64>,
    db: Option<u16>,
    spec: &CommandSpec,
    args: &A,
) -> bool {
    // The command itself refuses an argument that is no number.
    let allows =
        |at| at >= args.count() || parse_i64(args.at(at)).is_none_or(|db| allowed.contains(&db));
    let allows_selected = db.is_none_or(|db| allowed.contains(&db.into()));
    match spec.name {
        "debug" | "flushall" | "monitor" | "psync" | "sync" => false,
        // These commands reveal the names of keys.
        "client|tracking" => {
            !(2..args.count()).any(|at| args.at(at).eq_ignore_ascii_case(b"BCAST"))
        }
        "cluster|countkeysinslot" | "cluster|getkeysinslot" => allows_selected,
        "select" => allows(1),
        "swapdb" => allows(1) && allows(2),
        "move" => allows_selected && allows(2),
        "copy" => allows_selected && (3..args.count()).all(allows),
        _ => {
            let of_data = [Category::Keyspace, Category::Read, Category::Write];
            let has_keys = spec.keys.iter().any(|key| !key.flags.contains(KeyFlag::NotKey));
            allows_selected || !has_keys && !of_data.iter().any(|it| spec.categories.contains(*it))
        }
    }
}

/// Empty when the arguments do not say where keys are: the command replies with the error.
fn keys_of<A: Arguments + ?Sized>(spec: &CommandSpec, args: &A) -> Keys {
    let mut keys = Vec::new();
    let found = |at: usize, flags: KeyFlags| {
        if !flags.contains(KeyFlag::NotKey) {
            keys.push((at, KeyUse::of(flags)));
        }
    };
    match catalog::keys(spec, args, found) {
        Ok(()) => keys,
        Err(_) => Vec::new(),
    }
}
