//! The configuration: the parameters of redis.conf, and the typed values that the node acts upon.
//!
//! ```text
//!   redis.conf, --name value, CONFIG SET
//!        |  protocol::parameters checks and normalizes the value
//!        v
//!   values: one text for each parameter  <--- CONFIG GET, CONFIG REWRITE
//!        |  Settings::read (after each change, all of it)
//!        v
//!   Settings { maxmemory, timeout_seconds, ... }   <--- the hot path: fields, no look-up
//! ```
//!
//! Invariants
//! - Every kept text went through its kind, so reading the typed fields cannot fail.
//! - A change of several parameters happens as a whole or not at all.

pub mod file;
mod instance;
mod settings;

use std::borrow::Cow;
use std::path::{Path, PathBuf};

use base::glob;
use protocol::parameters::{
    Change, PARAMETERS, Parameter, Values, index_of, is_of_another_version,
};
pub use settings::{
    AppendFsync, CommandLogSettings, DefragSettings, FullSyncSettings, LocalAccess, LogFormat,
    LogLevel, OomScoring, OutputLimits, SavePoint, Settings, ShutdownWords, TimestampFormat,
};
use wire::resp::reply::ErrorReply;

/// All parameters of one node.
#[derive(Clone, Debug)]
pub struct Config {
    values: Values,
    settings: Settings,
    /// The `user` lines, each a name and its rules.
    users: Vec<Vec<String>>,
    /// The `rename-command` lines: a name and the one that takes its place.
    renames: Vec<(String, String)>,
    /// Words for parameters that keep their default whatever is said: names of the table, and values.
    in_vain: Vec<(&'static str, String)>,
    /// Directives that ask for something and have no effect, each as a line.
    without_effect: Vec<String>,
    /// The file that CONFIG REWRITE writes.
    file: Option<PathBuf>,
}

/// A line or argument at the start that cannot be obeyed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DirectiveError {
    /// The whole line, as of all below.
    #[error("unknown parameter '{0}' or wrong number of arguments")]
    Unknown(String),
    #[error("'{line}': {problem}")]
    Value { line: String, problem: String },
    #[error("'{0}' is not available in this edition")]
    NotAvailable(String),
}

impl Default for Config {
    fn default() -> Config {
        Config::of(Values::default())
    }
}

impl Config {
    /// The configuration of a node before the parameters of its instance are loaded.
    pub fn of_member() -> Config {
        Config::of(Values::former())
    }

    fn of(values: Values) -> Config {
        let settings = Settings::read(&values);
        Config {
            values,
            settings,
            users: Vec::new(),
            renames: Vec::new(),
            in_vain: Vec::new(),
            without_effect: Vec::new(),
            file: None,
        }
    }

    /// The typed values.
    #[inline]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Where CONFIG REWRITE writes to.
    pub fn set_file(&mut self, path: PathBuf) {
        self.file = Some(path);
    }

    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// Users that the file or the arguments declare: a name and its rules each.
    pub fn users(&self) -> &[Vec<String>] {
        &self.users
    }

    /// Commands that the file or the arguments give another name; an empty one for none at all.
    pub fn renames(&self) -> &[(String, String)] {
        &self.renames
    }

    /// What the file or the arguments said of a parameter that keeps its default nevertheless.
    pub fn said_in_vain(&self, name: &str) -> Option<&str> {
        let said = self.in_vain.iter().rev().find(|(pinned, _)| *pinned == name);
        said.map(|(_, value)| value.as_str())
    }

    /// Directives of the file and the arguments that ask for something and have no effect at a server without a cluster.
    pub fn without_effect(&self) -> Vec<&str> {
        let is_obeyed = |line: &str| {
            let name = line.split(' ').next().unwrap_or_default();
            self.is_volatile() && name.eq_ignore_ascii_case("appendonly")
        };
        self.without_effect.iter().map(String::as_str).filter(|line| !is_obeyed(line)).collect()
    }

    /// `appendonly no`, and nothing to `save`: a server without a cluster writes nothing to disk then.
    pub fn is_volatile(&self) -> bool {
        self.said_in_vain("appendonly") == Some("no") && self.settings.save_points.is_empty()
    }

    /// The server obeys `appendonly no`, and CONFIG GET shows it.
    pub(crate) fn note_volatile(&mut self) {
        let mut next = self.values.clone();
        next[index_of(b"appendonly").expect("it is in the table")] = "no".to_owned();
        self.take(next);
    }

    /// The value of a parameter as CONFIG GET shows it; by name or older name, in any case.
    pub fn get(&self, name: &str) -> Option<&str> {
        let index = index_of(name.as_bytes())?;
        Some(&self.values[index])
    }

    /// Obeys directives of a file or of `--name value` arguments, each with its words; of lists
    /// (`save`) the first line replaces the default and the following ones add to it.
    pub fn load<'a>(
        &mut self,
        directives: impl IntoIterator<Item = &'a file::Directive>,
    ) -> Result<(), DirectiveError> {
        self.load_all(directives).map_err(|(_, error)| error)
    }

    /// The same; an error comes with the number of directives before the wrong one.
    pub fn load_all<'a>(
        &mut self,
        directives: impl IntoIterator<Item = &'a file::Directive>,
    ) -> Result<(), (usize, DirectiveError)> {
        let mut next = self.clone();
        let mut seen = vec![false; PARAMETERS.len()];
        for (at, directive) in directives.into_iter().enumerate() {
            next.obey(directive, &mut seen).map_err(|error| (at, error))?;
        }
        let version = next.values.redis_version();
        for (index, row) in PARAMETERS.iter().enumerate() {
            let default = row.default_in(version);
            if !seen[index] && default != row.default_in(self.settings.redis_version) {
                default.clone_into(&mut next.values[index]);
            }
        }
        next.settings = Settings::read(&next.values);
        *self = next;
        Ok(())
    }

    /// Notes one directive; the typed values are read once all are. `seen`: parameters of earlier ones.
    fn obey(
        &mut self,
        directive: &file::Directive,
        seen: &mut [bool],
    ) -> Result<(), DirectiveError> {
        let name = directive.name.as_str();
        let unknown = || DirectiveError::Unknown(directive.line());
        if name.eq_ignore_ascii_case("user") {
            return declare(&mut self.users, directive);
        }
        if name.eq_ignore_ascii_case("rename-command") {
            let [old, new] = directive.words.as_slice() else { return Err(unknown()) };
            self.renames.push((old.clone(), new.clone()));
            return Ok(());
        }
        let is_of_module = is_of_built_in_module(directive);
        if name.eq_ignore_ascii_case("loadmodule") && !is_of_module {
            return Err(DirectiveError::NotAvailable(directive.name.clone()));
        }
        if is_of_module || is_of_another_version(name) {
            self.without_effect.push(directive.shown(&directive.words.join(" ")));
            return Ok(());
        }
        let index = index_of(name.as_bytes()).ok_or_else(unknown)?;
        let row = &PARAMETERS[index];
        let old = &self.values[index];
        let text = match directive.words.as_slice() {
            [one] => one.clone(),
            words if row.kind.is_list() || row.name == "bind" => words.join(" "),
            words if row.kind.is_number_and_unit(words) => words.join(" "),
            words if row.name == "replicaof" && words.len() == 2 => words.join(" "),
            _ => return Err(unknown()),
        };
        let wrong = |problem| DirectiveError::Value { line: directive.line(), problem };
        let mut value = row.kind.normalize(&row.kind.portable(&text), old).map_err(wrong)?;
        if row.name == "replicaof" {
            value = master(&value).ok_or_else(|| match directive.words.len() {
                2 => wrong("Invalid master port".to_owned()),
                _ => unknown(),
            })?;
        }
        if value != row.default && row.is_without_effect() {
            self.without_effect.push(directive.shown(&value));
        }
        if row.name == "save" && seen[index] && !value.is_empty() && !old.is_empty() {
            value = format!("{old} {value}");
        }
        seen[index] = true;
        match row.change {
            // Clients would be wrong about where keys are.
            Change::Fixed if row.name == "cluster-enabled" && value != row.default => {
                return Err(DirectiveError::NotAvailable(directive.name.clone()));
            }
            Change::Pinned | Change::Fixed => self.in_vain.push((row.name, value)),
            Change::Always | Change::AtStart | Change::Protected => self.values[index] = value,
        }
        Ok(())
    }

    /// CONFIG SET: all pairs of name and value or none. Returns the names (those of the table) whose
    /// values changed. `is_local`: the client came over a loopback address.
    pub fn set(
        &mut self,
        pairs: &[(&[u8], &[u8])],
        is_local: bool,
    ) -> Result<Vec<&'static str>, ErrorReply> {
        let rows = self.rows_to_set(pairs, is_local)?;
        let mut next = self.values.clone();
        let mut changed = Vec::new();
        for (&index, (name, text)) in rows.iter().zip(pairs) {
            let row = &PARAMETERS[index];
            let value = std::str::from_utf8(text)
                .map_err(|_| "argument must be valid UTF-8 text".to_owned())
                .and_then(|text| row.kind.normalize(text, &next[index]))
                .map_err(|problem| set_failed(name, &problem))?;
            if row.name == "appendonly" && value == "yes" && next[index] == "no" {
                let problem = "the server was started without persistence; it takes a start with `appendonly yes`";
                return Err(set_failed(name, problem));
            }
            if row.change != Change::Pinned && value != next[index] {
                if row.change == Change::Fixed {
                    return Err(set_failed(name, "can't set immutable config"));
                }
                next[index] = value;
                changed.push(row.name);
            }
        }
        self.take(next);
        Ok(changed)
    }

    /// The rows of the pairs, when each of them may be set and none comes twice.
    fn rows_to_set(
        &self,
        pairs: &[(&[u8], &[u8])],
        is_local: bool,
    ) -> Result<Vec<usize>, ErrorReply> {
        let mut rows = Vec::with_capacity(pairs.len());
        for (name, _) in pairs {
            let index = index_of(name).ok_or_else(|| {
                let name = String::from_utf8_lossy(name);
                ErrorReply::from(format!(
                    "ERR Unknown option or number of arguments for CONFIG SET - '{name}'"
                ))
            })?;
            match PARAMETERS[index].change {
                Change::AtStart => return Err(set_failed(name, "can't set immutable config")),
                Change::Protected if !self.settings.enable_protected_configs.allows(is_local) => {
                    return Err(set_failed(name, "can't set protected config"));
                }
                Change::Protected | Change::Always | Change::Fixed | Change::Pinned => {}
            }
            if rows.contains(&index) {
                return Err(set_failed(name, "duplicate parameter"));
            }
            rows.push(index);
        }
        Ok(rows)
    }

    /// REPLICAOF: what CONFIG GET shows and CONFIG REWRITE keeps; `<host> <port>`, or empty.
    pub(crate) fn note_master(&mut self, replicaof: &str) {
        let mut next = self.values.clone();
        next[index_of(b"replicaof").expect("it is in the table")] = replicaof.to_owned();
        self.take(next);
    }

    fn take(&mut self, values: Values) {
        self.settings = Settings::read(&values);
        self.values = values;
    }

    /// Names and values that match one of the globs (case does not matter), each once; older names
    /// are entries of their own, and a whole name is given back as it was written, as in Redis. What is hidden must be
    /// asked for by its whole name.
    pub fn matching(&self, globs: &[&[u8]]) -> Vec<(String, Cow<'_, str>)> {
        let has_wildcards = globs.iter().copied().flatten().any(|byte| b"*?[\\".contains(byte));
        let name_of = |name: &str, is_hidden: bool| {
            let is_whole = |pattern: &&&[u8]| pattern.eq_ignore_ascii_case(name.as_bytes());
            if let Some(written) = globs.iter().find(is_whole) {
                return Some(String::from_utf8_lossy(written).into_owned());
            }
            let is_wanted = |pattern: &&[u8]| glob::matches(pattern, name.as_bytes(), true);
            (has_wildcards && !is_hidden && globs.iter().any(is_wanted)).then(|| name.to_owned())
        };
        let mut rows = match has_wildcards {
            true => Vec::from_iter(0..PARAMETERS.len()),
            false => globs.iter().filter_map(|name| index_of(name)).collect(),
        };
        rows.sort_unstable();
        rows.dedup();
        let mut found = Vec::new();
        for (row, value) in rows.into_iter().map(|at| (&PARAMETERS[at], &self.values[at])) {
            for name in std::iter::once(row.name).chain(row.alias) {
                if let Some(name) = name_of(name, row.is_hidden) {
                    found.push((name, row.kind.shown(value)));
                }
            }
        }
        found
    }

    /// Every parameter in the order of the table, with its value and whether it is the default.
    fn each(&self) -> impl Iterator<Item = (&'static Parameter, &str)> {
        PARAMETERS.iter().zip(self.values.iter().map(String::as_str))
    }
}

/// Whether the directive loads a module whose commands are built in, or is a setting that only such a module has.
fn is_of_built_in_module(directive: &file::Directive) -> bool {
    let name = directive.name.to_ascii_lowercase();
    if name == "loadmodule" {
        let file = directive.words.first().and_then(|path| path.rsplit('/').next());
        return file
            .is_some_and(|file| ["redisbloom.so", "redisearch.so", "rejson.so"].contains(&file));
    }
    ["bf-", "cf-", "search-"].iter().any(|start| name.starts_with(start))
        && index_of(name.as_bytes()).is_none()
}

/// The form of `replicaof` that is kept: empty for none. `None`: it names no port.
fn master(text: &str) -> Option<String> {
    let mut words = text.split_ascii_whitespace();
    match (words.next(), words.next(), words.next()) {
        (None, ..) => Some(String::new()),
        (Some(no), Some(one), None)
            if no.eq_ignore_ascii_case("no") && one.eq_ignore_ascii_case("one") =>
        {
            Some(String::new())
        }
        (Some(host), Some(port), None) => {
            port.parse::<u16>().ok().map(|port| format!("{host} {port}"))
        }
        _ => None,
    }
}

/// Keeps a `user` line; a user is declared once.
fn declare(
    users: &mut Vec<Vec<String>>,
    directive: &file::Directive,
) -> Result<(), DirectiveError> {
    let name = directive.words.first();
    let name = name.ok_or_else(|| DirectiveError::Unknown(directive.line()))?;
    if users.iter().any(|known| known.first() == Some(name)) {
        let problem = format!("Duplicate user '{name}': a user can only be declared once");
        return Err(DirectiveError::Value { line: directive.line(), problem });
    }
    users.push(directive.words.clone());
    Ok(())
}

fn set_failed(name: &[u8], problem: &str) -> ErrorReply {
    let name = String::from_utf8_lossy(name);
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {problem}").into()
}

#[cfg(test)]
mod tests;
