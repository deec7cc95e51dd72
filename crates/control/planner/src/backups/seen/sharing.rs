//! Keeps proving that the hosts which use a shared store see the same files. An empty mount point passes every other test.
//!
//! One host, the witness, writes a file, and the other hosts look for that file. A new leader tests again.

use std::collections::{BTreeMap, BTreeSet};

use base::Tick;

/// The time until a test is repeated that some host has not passed (ms).
const RETRY_MS: u64 = 15_000;
/// The time until a directory is tested again (ms). A host can lose its mount; a bucket has no mount.
const RENEW_MS: u64 = 5 * 60_000;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SharingTest {
    pub store: String,
    pub writer: String,
    pub readers: Vec<String>,
}

/// By the name of the store in the policies.
#[derive(Clone, Debug, Default)]
pub struct Sharing(BTreeMap<String, Proof>);

#[derive(Clone, Debug, Default)]
struct Proof {
    /// Each instance with each of its hosts.
    users: BTreeSet<(String, String)>,
    witness: Option<String>,
    /// By host. `Err`: why the host has failed. `None`: the host has not answered yet.
    results: BTreeMap<String, Option<Result<(), String>>>,
    tested_at: Tick,
}

impl Sharing {
    /// `users`: store, instance and host of each node, the oldest node first. `able`: the hosts that can take part now.
    pub(super) fn due<'a>(
        &mut self,
        users: impl Iterator<Item = [&'a str; 3]>,
        able: &[String],
        now: Tick,
    ) -> Vec<SharingTest> {
        let mut hosts = BTreeMap::<&str, Vec<String>>::new();
        self.0.values_mut().for_each(|proof| proof.users.clear());
        for [store, instance, host] in users {
            self.0
                .entry(store.to_owned())
                .or_default()
                .users
                .insert((instance.to_owned(), host.to_owned()));
            let hosts = hosts.entry(store).or_default();
            if !hosts.iter().any(|known| known == host) {
                hosts.push(host.to_owned());
            }
        }
        self.0.retain(|_, proof| !proof.users.is_empty());
        hosts
            .into_iter()
            .filter_map(|(store, hosts)| self.0.get_mut(store)?.due(store, hosts, able, now))
            .collect()
    }

    /// Takes the result of one reader.
    pub fn note(&mut self, store: &str, host: String, result: Result<(), String>) {
        if let Some(proof) = self.0.get_mut(store) {
            proof.results.insert(host, Some(result));
        }
    }

    pub(super) fn has_failed(&self, store: &str, host: &str) -> bool {
        self.0.get(store).is_some_and(|proof| proof.failure(host).is_some())
    }

    /// The hosts of an instance that have failed the test, each with the reason.
    pub(crate) fn failures(&self, instance: &str) -> Vec<(&str, &str)> {
        let users =
            self.0.values().flat_map(|proof| proof.users.iter().map(move |user| (proof, user)));
        let users = users.filter(|(_, (name, _))| name == instance);
        users.filter_map(|(proof, (_, host))| Some((host.as_str(), proof.failure(host)?))).collect()
    }
}

impl Proof {
    fn failure(&self, host: &str) -> Option<&str> {
        self.results.get(host)?.as_ref()?.as_ref().err().map(String::as_str)
    }

    fn has_passed(&self, host: &str) -> bool {
        self.results.get(host) == Some(&Some(Ok(())))
    }

    fn due(
        &mut self,
        store: &str,
        mut hosts: Vec<String>,
        able: &[String],
        now: Tick,
    ) -> Option<SharingTest> {
        // A host that was away may have lost its mount.
        self.results.retain(|host, result| {
            hosts.contains(host) && (able.contains(host) || matches!(result, Some(Err(_))))
        });
        hosts.retain(|host| able.contains(host));
        // The witness outlasts its last node until another host has passed.
        let witness = self.witness.as_ref().filter(|host| able.contains(host));
        let writer = witness
            .filter(|host| hosts.contains(host))
            .or_else(|| hosts.iter().find(|host| self.has_passed(host)))
            .or(witness)
            .or(hosts.first())?
            .clone();
        hosts.retain(|host| *host != writer);
        self.results.remove(&writer);
        self.witness = Some(writer.clone());
        let age_ms = now.ms_since(self.tested_at);
        let is_directory = store.starts_with(api::SHARED) || store.starts_with("file://");
        let is_due = |host: &String| match self.results.get(host) {
            None => true,
            Some(Some(Ok(()))) => is_directory && age_ms >= RENEW_MS,
            Some(_) => age_ms >= if is_directory { RETRY_MS } else { RENEW_MS },
        };
        if !hosts.iter().any(is_due) {
            return None;
        }
        self.tested_at = now;
        hosts.iter().for_each(|host| _ = self.results.entry(host.clone()).or_default());
        Some(SharingTest { store: store.to_owned(), writer, readers: hosts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORE: &str = "shared:/nfs";

    /// The writer and the readers of the test that is due while these hosts have nodes.
    fn due(sharing: &mut Sharing, hosts: &str, ms: u64) -> String {
        let users = hosts.split(' ').map(|host| [STORE, "shop", host]);
        let mut tests = sharing.due(users, &["a", "b", "c"].map(String::from), Tick(0).plus_ms(ms));
        tests.pop().map_or(String::new(), |it| format!("{}: {}", it.writer, it.readers.join(" ")))
    }

    #[test]
    fn each_later_host_is_tested_until_it_sees_the_store() {
        let sharing = &mut Sharing::default();
        assert_eq!(due(sharing, "b b", 0), "");
        assert_eq!(due(sharing, "b a", 0), "b: a");
        sharing.note(STORE, "a".into(), Err("missing".into()));
        assert_eq!(due(sharing, "b a", 1), "");
        assert_eq!(due(sharing, "a", RETRY_MS), "b: a", "a drained host stays the witness");
        assert_eq!(sharing.failures("shop"), [("a", "missing")]);
        assert!(sharing.failures("other").is_empty());
        sharing.note(STORE, "a".into(), Ok(()));
        assert!(sharing.failures("shop").is_empty());
        assert_eq!(due(sharing, "a c", RETRY_MS), "a: c");
        sharing.note(STORE, "c".into(), Ok(()));
        assert_eq!(due(sharing, "a c", RENEW_MS), "");
        assert_eq!(due(sharing, "a c", RETRY_MS + RENEW_MS), "a: c");
    }
}
