//! When the change from one authority to another may go on, and what people should know of certificates. Pure.
//!
//! A step is taken when every process that belongs to the cluster has been *seen* with what the step before it asks for: a host
//! that is silent holds the rotation up, and loses nothing by it.

use std::time::Duration;

use api::{AuthorityStatus, TrustStage, TrustStatus};
use base::{ShardId, Tick, UnixMs};
use trust::{CertificateStatus, NAME_LIFE, Role};

use crate::observed::{FRESH_MS, Observed};
use crate::state::{Command, State};

/// A certificate of which less than this part is left should have been renewed long ago.
const LATE_PART: u32 = 4;
/// An authority is replaced when no more is left of it than this, ms.
pub const AUTHORITY_LATE_MS: u64 = 365 * 86_400_000;

/// The next step of a rotation, when nobody has to be waited for.
pub fn advance(desired: &State, observed: &Observed, now: Tick) -> Option<Command> {
    let stage = desired.trust.stage;
    if stage == TrustStage::Settled || !waits_for(desired, observed, now).is_empty() {
        return None;
    }
    let newest = desired.trust.authorities.last()?.fingerprint().ok()?;
    Some(Command::AdvanceTrust { stage, newest })
}

/// Processes that were not seen yet with what the present stage of a rotation asks for.
pub fn waits_for(desired: &State, observed: &Observed, now: Tick) -> Vec<String> {
    let newest =
        desired.trust.authorities.last().and_then(|authority| authority.fingerprint().ok());
    let Some(newest) = newest else { return Vec::new() };
    let is_done = |seen: &CertificateStatus| match desired.trust.stage {
        TrustStage::Settled => true,
        TrustStage::Spreading => seen.authorities.contains(&newest),
        TrustStage::Renewing => seen.issuer == newest,
    };
    if desired.trust.stage == TrustStage::Settled {
        return Vec::new();
    }
    let mut missing = Vec::new();
    if observed.servers.is_empty() {
        missing.push("the config servers".to_owned());
    }
    for (id, seen) in &observed.servers {
        if !seen.as_ref().is_some_and(is_done) {
            missing.push(format!("config server {id}"));
        }
    }
    for host in desired.hosts.keys() {
        let certificates = observed.hosts.get(host).map(|seen| seen.certificates.as_slice());
        let certificates = certificates.unwrap_or_default();
        let is_of =
            |name: &str| certificates.iter().any(|seen| seen.name.label() == name && is_done(seen));
        let is_silent = observed.host_silent_ms(host, now) > FRESH_MS;
        if is_silent || !is_of(&format!("{}-{host}", Role::Agent)) {
            missing.push(format!("host {host}"));
            continue;
        }
        let nodes = desired.nodes_of(host);
        let nodes = nodes.filter(|node| !node.retired && !is_leaving(desired, node.shard));
        let nodes = nodes.map(|node| node.id.to_string());
        let proxies = desired.proxies_on(host).map(|proxy| proxy.id.to_string());
        missing.extend(nodes.chain(proxies).filter(|name| !is_of(name)));
    }
    missing
}

fn is_leaving(desired: &State, shard: ShardId) -> bool {
    let instance = desired.shards.get(&shard).and_then(|s| desired.instances.get(&s.instance));
    instance.is_none_or(|instance| instance.deleting)
}

fn seen(observed: &Observed) -> impl Iterator<Item = &CertificateStatus> {
    let servers = observed.servers.values().flatten();
    servers.chain(observed.hosts.values().flat_map(|host| &host.certificates))
}

/// Everything about authorities and certificates on one page.
pub fn status(desired: &State, observed: &Observed, now: Tick) -> TrustStatus {
    let signer = desired.trust.signer();
    let authorities = desired.trust.authorities.iter().map(|authority| AuthorityStatus {
        fingerprint: authority.fingerprint().unwrap_or_default(),
        made_at: authority.made_at,
        expires_at: authority.expires_at(),
        signs: signer == Some(authority),
    });
    TrustStatus {
        stage: desired.trust.stage,
        authorities: authorities.collect(),
        certificates: seen(observed).cloned().collect(),
        waits_for: waits_for(desired, observed, now),
    }
}

/// What is about to run out although it should have been renewed, in words.
pub fn warnings(desired: &State, observed: &Observed, at: UnixMs) -> Vec<String> {
    endings(desired, observed, at).into_iter().map(|ending| ending.text).collect()
}

/// A certificate that should have been renewed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Ending {
    /// The process that shows it, as `agent-a` or `node-3`; `authority`.
    pub(crate) of: String,
    /// 0: it has run out.
    pub(crate) left_ms: u64,
    /// What a person is told.
    pub(crate) text: String,
}

pub(crate) fn endings(desired: &State, observed: &Observed, at: UnixMs) -> Vec<Ending> {
    let mut endings = Vec::new();
    for seen in seen(observed) {
        let life = Duration::from_millis(left_ms(seen.expires_at, seen.issued_at)).min(NAME_LIFE);
        let left = left_ms(seen.expires_at, at);
        if Duration::from_millis(left) < life / LATE_PART {
            let of = seen.name.label();
            let text = format!(
                "the certificate of {of} {} and is not renewed: see `pollux trust status`",
                runs_out(left)
            );
            endings.push(Ending { of, left_ms: left, text });
        }
    }
    if let Some(authority) = desired.trust.signer() {
        let left = left_ms(authority.expires_at(), at);
        if left < AUTHORITY_LATE_MS / 2 {
            let text = format!(
                "the authority of the cluster {}: `pollux trust rotate` replaces it",
                runs_out(left)
            );
            endings.push(Ending { of: "authority".to_owned(), left_ms: left, text });
        }
    }
    endings
}

fn left_ms(end: UnixMs, at: UnixMs) -> u64 {
    end.0.saturating_sub(at.0)
}

fn runs_out(left_ms: u64) -> String {
    const HOUR_MS: u64 = 3_600_000;
    match left_ms / HOUR_MS {
        0 if left_ms == 0 => "has run out".to_owned(),
        hours @ 0..48 => format!("runs out in {hours} h"),
        hours => format!("runs out in {} days", hours / 24),
    }
}
