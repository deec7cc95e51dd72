//! Who may connect: the networks that are allowed, and how much one address may do.
//!
//! ```text
//!   accept --> networks? refused lately? too many this second? too many unknown? --> connection
//!                 '------------------- no: a line of text, or none, and closed
//! ```
//!
//! It is asked before anything is set up for a connection, and it knows no protocol: the owner says what those hear who are refused.
//! All threads that accept for the same clients share one.

mod networks;
mod sources;

use std::hash::Hash;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use base::Network;
use base::access::{AccessLimits, AccessRules, Refusal};

use crate::address::Address;
use networks::NetworkSet;
use sources::Sources;

/// More refusals a second are a flood.
pub(crate) const FLOOD_PER_SECOND: u64 = 100;

/// What somebody hears who is refused.
pub type RefusalText = fn(Refusal) -> Vec<u8>;

/// Rules that hold, and what addresses have done lately.
#[derive(Debug)]
pub struct Admission {
    version: u64,
    networks: NetworkSet,
    limits: AccessLimits,
    counted: Arc<Counted>,
}

/// Outlives a change of the rules.
#[derive(Debug)]
struct Counted {
    text: RefusalText,
    begun: Instant,
    sources: Mutex<Sources>,
}

impl Counted {
    fn sources(&self) -> MutexGuard<'_, Sources> {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// A connection whose peer has not authenticated. It counts until this is dropped.
#[derive(Debug)]
pub(crate) struct Unknown {
    counted: Arc<Counted>,
    ip: IpAddr,
}

impl Drop for Unknown {
    fn drop(&mut self) {
        self.counted.sources().end_unknown(self.ip);
    }
}

impl Admission {
    /// Sorts the networks, which takes some milliseconds for 100,000 of them.
    pub fn new(rules: &AccessRules, text: RefusalText) -> Admission {
        let (begun, sources) = (Instant::now(), Mutex::default());
        Admission::with(rules, Arc::new(Counted { text, begun, sources }))
    }

    /// The same with other rules: what addresses have done is not forgotten.
    #[must_use]
    pub fn renewed(&self, rules: &AccessRules) -> Admission {
        Admission::with(rules, Arc::clone(&self.counted))
    }

    fn with(rules: &AccessRules, counted: Arc<Counted>) -> Admission {
        let AccessRules { version, networks, limits } = rules;
        let networks = NetworkSet::new(networks);
        Admission { version: *version, networks, limits: *limits, counted }
    }

    /// That of the rules.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Whether the address may connect, whatever it has done.
    pub fn allows(&self, peer: &Address) -> bool {
        peer.ip().is_none_or(|peer| self.networks.is_empty() || self.networks.contains(peer.ip()))
    }

    /// Whether somebody has named the network of this address. A network of all addresses names nobody.
    pub fn names(&self, peer: &Address) -> bool {
        peer.ip().is_some_and(|peer| {
            self.networks.contains(peer.ip()) && !self.networks.has_all_like(peer.ip())
        })
    }

    /// Counts a new connection. What is returned belongs to it until its peer has authenticated.
    pub(crate) fn admit(&self, peer: &Address) -> Result<Option<Unknown>, Refusal> {
        if !self.allows(peer) {
            return Err(Refusal::Network);
        }
        let AccessLimits { connections_per_second, failures_per_minute, unauthenticated } =
            self.limits;
        let Some(ip) = peer.ip().map(|peer| peer.ip()) else { return Ok(None) };
        let now_ms = self.counted.now_ms();
        let mut sources = self.counted.sources();
        if failures_per_minute > 0 && sources.is_refused(ip, now_ms) {
            return Err(Refusal::Failures);
        }
        if connections_per_second > 0
            && sources.count_connection(ip, now_ms) > connections_per_second
        {
            return Err(Refusal::Rate);
        }
        if unauthenticated == 0 {
            return Ok(None);
        }
        if !sources.begin_unknown(ip, unauthenticated, now_ms) {
            return Err(Refusal::Unauthenticated);
        }
        Ok(Some(Unknown { counted: Arc::clone(&self.counted), ip }))
    }

    /// Counts a refusal, and returns the network to block for it, if any. `is_flood`: there are many refusals of all addresses together.
    pub(crate) fn note_refusal(
        &self,
        peer: &Address,
        why: Refusal,
        is_flood: bool,
    ) -> Option<Network> {
        let ip = peer.ip()?.ip();
        match why {
            Refusal::Network => is_flood.then(|| self.networks.outside_around(ip))?,
            Refusal::Failures => sources::network(ip).filter(|_| is_flood),
            // Its next attempt may be admitted, so only a flood of its own counts.
            Refusal::Rate | Refusal::Unauthenticated => {
                let count = self.counted.sources().count_refusal(ip, self.counted.now_ms());
                sources::network(ip).filter(|_| u64::from(count) > FLOOD_PER_SECOND)
            }
        }
    }

    /// Whether the address has given too many wrong passwords lately: it may not give another one.
    pub fn is_refused(&self, peer: &Address) -> bool {
        let is_refused = |ip| self.counted.sources().is_refused(ip, self.counted.now_ms());
        self.limits.failures_per_minute > 0 && peer.ip().is_some_and(|peer| is_refused(peer.ip()))
    }

    /// Counts wrong credentials. Returns whether the address is refused from now on.
    ///
    /// The same ones count once: an application with an old password tries it again and again, and does not guess.
    pub fn note_failure(&self, peer: &Address, credentials: impl Hash) -> bool {
        let limit = self.limits.failures_per_minute;
        let Some(peer) = peer.ip().filter(|_| limit > 0) else { return false };
        let now_ms = self.counted.now_ms();
        self.counted.sources().note_failure(peer.ip(), credentials, limit, now_ms)
    }

    pub(crate) fn text(&self, why: Refusal) -> Vec<u8> {
        (self.counted.text)(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(ip: &str) -> Address {
        Address::Ip((ip.parse::<IpAddr>().unwrap(), 7).into())
    }

    fn rules(networks: &[&str], limits: AccessLimits) -> AccessRules {
        let networks = networks.iter().map(|network| network.parse().unwrap()).collect();
        AccessRules { version: 1, networks, limits }
    }

    fn admission(networks: &[&str], limits: AccessLimits) -> Admission {
        Admission::new(&rules(networks, limits), |_| Vec::new())
    }

    #[test]
    fn who_is_on_no_list_is_let_in_where_there_is_none() {
        let none = admission(&[], AccessLimits::default());
        assert!(none.admit(&address("192.0.2.1")).unwrap().is_none());
        assert!(!none.names(&address("192.0.2.1")));
        let some = admission(&["10.0.0.0/8"], AccessLimits::default());
        assert_eq!(some.admit(&address("127.0.0.1")).unwrap_err(), Refusal::Network);
        assert!(some.admit(&address("::ffff:10.0.0.1")).is_ok());
        assert!(some.names(&address("10.0.0.1")));
        let socket = Address::Unix(std::path::Path::new("/run/x").into());
        assert!(some.admit(&socket).is_ok() && !some.names(&socket));
        let all = admission(&["0.0.0.0/0", "10.0.0.0/8"], AccessLimits::default());
        assert!(all.allows(&address("192.0.2.1")) && !all.names(&address("10.0.0.1")));
        assert!(!all.allows(&address("2001:db8::1")));
    }

    #[test]
    fn who_guesses_passwords_is_refused() {
        let limits = AccessLimits { failures_per_minute: 3, ..AccessLimits::default() };
        let admission = admission(&[], limits);
        let (guesser, other) = (address("192.0.2.1"), address("192.0.2.2"));
        for _ in 0..100 {
            assert!(!admission.note_failure(&guesser, "an old password"));
        }
        assert!(!admission.note_failure(&guesser, "a"));
        assert!(admission.note_failure(&guesser, "b"));
        assert!(admission.is_refused(&guesser) && !admission.is_refused(&other));
        assert_eq!(admission.admit(&guesser).unwrap_err(), Refusal::Failures);
        let same = admission.renewed(&rules(&[], limits));
        assert!(same.is_refused(&guesser), "a change of the rules forgets nothing");
        let off = AccessLimits { failures_per_minute: 0, ..limits };
        assert!(admission.renewed(&rules(&[], off)).admit(&guesser).is_ok());
    }

    #[test]
    fn unknown_clients_count_until_they_are_known_or_gone() {
        let limits = AccessLimits { unauthenticated: 2, ..AccessLimits::default() };
        let admission = admission(&[], limits);
        let peer = address("192.0.2.1");
        let held = [(); 2].map(|()| admission.admit(&peer).unwrap());
        assert_eq!(admission.admit(&peer).unwrap_err(), Refusal::Unauthenticated);
        assert!(admission.admit(&address("192.0.2.2")).is_ok());
        drop(held);
        assert!(admission.admit(&peer).is_ok());
    }

    #[test]
    fn an_allowed_address_is_blocked_only_for_a_flood_of_its_own() {
        let admission = admission(&["10.0.0.0/8"], AccessLimits::default());
        let blocked = |ip, why, is_flood| admission.note_refusal(&address(ip), why, is_flood);
        assert_eq!(blocked("192.0.2.1", Refusal::Network, false), None);
        assert_eq!(blocked("192.0.2.1", Refusal::Network, true), "128.0.0.0/1".parse().ok());
        assert_eq!(blocked("10.0.0.1", Refusal::Rate, true), None);
        // The count begins again each second, so it may take more refusals than that.
        let flood =
            (0..100 * FLOOD_PER_SECOND).find_map(|_| blocked("10.0.0.1", Refusal::Rate, false));
        assert_eq!(flood, "10.0.0.1".parse().ok());
        assert_eq!(blocked("10.0.0.2", Refusal::Unauthenticated, true), None);
    }
}
