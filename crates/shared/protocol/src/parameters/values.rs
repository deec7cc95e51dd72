//! A value for every parameter.

use std::ops::{Deref, DerefMut};
use std::str::FromStr;

use base::RedisVersion;

use super::kind::{OutputLimit, read_output_limits};
use super::{PARAMETERS, REDIS_VERSION, index_of};
use crate::memory::ClientBound;

/// One text for each row of [`PARAMETERS`], in the form that CONFIG GET shows.
///
/// Invariant: every text has passed [`Kind::normalize`](super::Kind::normalize). So the readers panic only for a wrong name or type,
/// which is a bug of the caller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Values(Vec<String>);

impl Default for Values {
    fn default() -> Values {
        Values(PARAMETERS.iter().map(|row| row.default.to_owned()).collect())
    }
}

impl Values {
    pub fn key_groups(&self) -> base::KeyGroups {
        self.text(super::KEEP_TOGETHER).parse().expect("the value was checked")
    }

    /// `None`: `maxmemory-clients` is not `auto`.
    pub fn client_bound(&self) -> Option<ClientBound> {
        (self.text("maxmemory-clients") == "auto")
            .then(|| ClientBound::of(self.number("maxmemory")))
    }

    /// The values of an instance that stores no parameter. See [`Parameter::former`](super::Parameter::former).
    pub fn former() -> Values {
        Values(
            PARAMETERS
                .iter()
                .map(|row| row.former.unwrap_or(row.instance_default()).to_owned())
                .collect(),
        )
    }

    /// The values of an instance that stores these parameters. Also returns a message for each parameter that was skipped.
    pub fn with<'a>(
        params: impl IntoIterator<Item = (&'a String, &'a String)>,
    ) -> (Values, Vec<String>) {
        let (mut values, mut problems) = (Values::former(), Vec::new());
        for (name, value) in params {
            let Some(index) = index_of(name.as_bytes()) else {
                problems.push(format!("unknown parameter '{name}'"));
                continue;
            };
            match PARAMETERS[index].kind.normalize(value, &values[index]) {
                Ok(value) => values[index] = value,
                Err(problem) => problems.push(format!("'{name}': {problem}")),
            }
        }
        (values, problems)
    }

    pub fn text(&self, name: &str) -> &str {
        let index = PARAMETERS
            .binary_search_by(|row| row.name.cmp(name))
            .unwrap_or_else(|_| panic!("no parameter '{name}' in the table"));
        &self.0[index]
    }

    pub fn number<T: FromStr>(&self, name: &str) -> T {
        let text = self.text(name);
        text.parse().unwrap_or_else(|_| panic!("'{name}' does not hold '{text}'"))
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.text(name) == "yes"
    }

    /// `None`: `auto`.
    pub fn redis_version(&self) -> Option<RedisVersion> {
        RedisVersion::parse(self.text(REDIS_VERSION))
    }

    /// `client-output-buffer-limit` of normal clients, replicas and subscribers.
    pub fn output_limits(&self) -> [OutputLimit; 3] {
        read_output_limits(self.text("client-output-buffer-limit"))
    }
}

impl Deref for Values {
    type Target = [String];

    fn deref(&self) -> &[String] {
        &self.0
    }
}

impl DerefMut for Values {
    fn deref_mut(&mut self) -> &mut [String] {
        &mut self.0
    }
}
