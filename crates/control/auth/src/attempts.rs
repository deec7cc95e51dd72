//! The rate limit for signing in: five quick attempts, then growing pauses.
//!
//! Each attempt counts for the named user and for the caller's address. An attempt counts as failed until it has
//! succeeded, so parallel attempts do not avoid the pauses.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use api::{ApiError, Backoff, ErrorCode, is_person_name};
use base::Tick;

use crate::actor::Actor;

/// Failures without a pause after them.
const QUICK_COUNT: u32 = 5;
const BACKOFF: Backoff = Backoff { first_ms: 1_000, max_ms: 300_000 };
/// Failures are forgotten when no further one follows within this.
const FORGET: Duration = Duration::from_secs(900);
/// The most sources whose failures are remembered. At the limit, the source with the oldest failure is dropped.
const COUNT_MAX: usize = 10_000;

/// A user name or an address for which failed attempts are counted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Source {
    User(String),
    Address(IpAddr),
}

impl Source {
    /// An IPv6 network (/64) counts as one address, because one machine can use all its addresses.
    pub(crate) fn address(address: IpAddr) -> Source {
        Source::Address(match address.to_canonical() {
            IpAddr::V6(address) => {
                let [a, b, c, d, ..] = address.segments();
                Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0).into()
            }
            address @ IpAddr::V4(_) => address,
        })
    }
}

/// The sources that an attempt counts for: the user name that was typed, and the caller's address.
pub(crate) fn sources_of(actor: &Actor, name: &str) -> Vec<Source> {
    let user = is_person_name(name).then(|| Source::User(name.to_owned()));
    user.into_iter().chain(actor.from.map(Source::address)).collect()
}

/// The error for too many attempts. `wait`: the time until the next attempt is allowed.
pub(crate) fn too_often(text: &str, wait: Duration) -> ApiError {
    let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
    let error = ApiError::new(ErrorCode::TooOften, format!("{text}: wait {seconds} s"));
    ApiError { retry_after_seconds: Some(seconds), ..error }
}

#[derive(Debug)]
struct Failures {
    count: u32,
    last: Tick,
}

impl Failures {
    /// The pause between the last failure and the next allowed attempt.
    fn pause(&self) -> Duration {
        match self.count.checked_sub(QUICK_COUNT) {
            None => Duration::ZERO,
            Some(more) => BACKOFF.pause(more.saturating_add(1)),
        }
    }

    fn is_old(&self, now: Tick) -> bool {
        now.since(self.last) >= FORGET
    }
}

#[derive(Debug, Default)]
pub(crate) struct Attempts {
    failures: BTreeMap<Source, Failures>,
}

impl Attempts {
    /// Counts an attempt. An error refuses the attempt, and says how long the caller has to wait.
    pub(crate) fn begin(&mut self, sources: &[Source], now: Tick) -> Result<(), Duration> {
        for source in sources {
            if self.failures.get(source).is_some_and(|failures| failures.is_old(now)) {
                self.failures.remove(source);
            }
        }
        let known = sources.iter().filter_map(|source| self.failures.get(source));
        let left = known.map(|it| it.pause().saturating_sub(now.since(it.last)));
        let wait = left.max().unwrap_or_default();
        if wait > Duration::ZERO {
            return Err(wait);
        }
        for source in sources {
            self.make_room(now);
            let failures = self.failures.entry(source.clone());
            let failures = failures.or_insert(Failures { count: 0, last: now });
            (failures.count, failures.last) = (failures.count + 1, now);
        }
        Ok(())
    }

    /// Resets the user's count. The address's count drops only by this attempt, because other users there may have failed.
    pub(crate) fn succeeded(&mut self, sources: &[Source]) {
        for source in sources {
            match source {
                Source::User(_) => drop(self.failures.remove(source)),
                Source::Address(_) => {
                    if let Some(failures) = self.failures.get_mut(source) {
                        failures.count = failures.count.saturating_sub(1);
                    }
                }
            }
        }
    }

    fn make_room(&mut self, now: Tick) {
        if self.failures.len() < COUNT_MAX {
            return;
        }
        self.failures.retain(|_, failures| !failures.is_old(now));
        if self.failures.len() < COUNT_MAX {
            return;
        }
        let oldest = self.failures.iter().min_by_key(|(_, failures)| failures.last);
        if let Some(oldest) = oldest.map(|(source, _)| source.clone()) {
            self.failures.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str) -> Source {
        Source::User(name.to_owned())
    }

    fn address(text: &str) -> Source {
        Source::address(text.parse().expect("an address"))
    }

    fn at(seconds: u64) -> Tick {
        Tick(0).plus_ms(seconds * 1000)
    }

    #[test]
    fn pauses_grow_after_five_failures() {
        let mut attempts = Attempts::default();
        let bob = [user("bob"), address("10.0.0.1")];
        for _ in 0..5 {
            attempts.begin(&bob, at(10)).expect("five quick ones");
        }
        let mut now = 10;
        for pause in [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300] {
            assert_eq!(attempts.begin(&bob, at(now)), Err(Duration::from_secs(pause)));
            // An attempt that is refused makes nothing longer.
            assert_eq!(attempts.begin(&bob, at(now)), Err(Duration::from_secs(pause)));
            now += pause;
            attempts.begin(&bob, at(now)).expect("the pause is over");
        }
        attempts.begin(&bob, at(now + 900)).expect("all is forgotten");
        attempts.begin(&bob, at(now + 900)).expect("all is forgotten");
    }

    #[test]
    fn the_right_password_frees_the_user_and_not_the_address() {
        let mut attempts = Attempts::default();
        let office = address("10.0.0.1");
        for name in ["a", "b", "c", "d"] {
            attempts.begin(&[user(name), office.clone()], at(1)).expect("quick");
        }
        let bob = [user("bob"), office.clone()];
        attempts.begin(&bob, at(1)).expect("the fifth");
        attempts.succeeded(&bob);
        attempts.begin(&bob, at(1)).expect("it did not fail");
        assert!(attempts.begin(&[user("eve"), office], at(1)).is_err());
        attempts.begin(&[user("bob"), address("10.0.0.2")], at(1)).expect("from elsewhere");
    }

    #[test]
    fn a_network_of_ipv6_counts_as_one_address() {
        assert_eq!(address("2001:db8:1:2::1"), address("2001:db8:1:2:ffff::2"));
        assert_ne!(address("2001:db8:1:2::1"), address("2001:db8:1:3::1"));
        assert_eq!(address("::ffff:10.0.0.1"), address("10.0.0.1"));
    }

    #[test]
    fn memory_is_bounded() {
        let mut attempts = Attempts::default();
        for number in 0..COUNT_MAX + 10 {
            let now = Tick(0).plus(Duration::from_millis(number as u64));
            attempts.begin(&[user(&number.to_string())], now).expect("the first");
        }
        assert_eq!(attempts.failures.len(), COUNT_MAX);
        assert!(!attempts.failures.contains_key(&user("0")));
    }
}
