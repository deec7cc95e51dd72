//! The state that all requests share: the cluster's identity, and the recent attempts to sign in.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use api::{ApiError, AuditEntry, SESSION_COOKIE};
use base::{ClusterId, clock};

use crate::actor::Actor;
use crate::approvals::Approvals;
use crate::attempts::{Attempts, Source, too_often};
use crate::openid::provider::MetadataCache;
use crate::passwords::Passwords;
use crate::server::ConfigServer;

/// The authentication state of one config server.
#[derive(Debug)]
pub struct Auth {
    pub(crate) server: Box<dyn ConfigServer>,
    pub(crate) cluster: ClusterId,
    pub(crate) secret: Arc<str>,
    /// Whether the REST port uses TLS.
    pub(crate) is_encrypted: bool,
    attempts: Mutex<Attempts>,
    pub(crate) passwords: Passwords,
    pub(crate) approvals: Approvals,
    pub(crate) provider_metadata: MetadataCache,
    /// A commit that records the use of a session is in progress.
    pub(crate) is_recording_use: AtomicBool,
}

impl Auth {
    /// `secret`: the cluster's secret. `is_encrypted`: whether the REST port uses TLS.
    pub fn new(
        server: Box<dyn ConfigServer>,
        cluster: ClusterId,
        secret: &str,
        is_encrypted: bool,
    ) -> Arc<Auth> {
        Arc::new(Auth {
            server,
            cluster,
            secret: secret.into(),
            is_encrypted,
            attempts: Mutex::default(),
            passwords: Passwords::default(),
            approvals: Approvals::default(),
            provider_metadata: MetadataCache::default(),
            is_recording_use: AtomicBool::new(false),
        })
    }

    /// The name of the session cookie. It includes the cluster's id, because browsers keep cookies by host and not by
    /// port: with one name, signing in to another cluster on the same host would end the session here.
    pub(crate) fn session_cookie(&self) -> String {
        format!("{SESSION_COOKIE}-{}", self.cluster)
    }

    fn attempts(&self) -> MutexGuard<'_, Attempts> {
        self.attempts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts an attempt to sign in as failed, until [`Auth::attempt_succeeded`] is called.
    pub(crate) fn begin_attempt(&self, sources: &[Source]) -> Result<(), ApiError> {
        let begun = self.attempts().begin(sources, clock::tick());
        begun.map_err(|wait| too_often("too many failed attempts to sign in", wait))
    }

    pub(crate) fn attempt_succeeded(&self, sources: &[Source]) {
        self.attempts().succeeded(sources);
    }

    /// Writes a successful or failed sign-in to the audit log.
    pub(crate) fn audit_sign_in(&self, actor: &Actor, who: &str, how: &str, result: &str) {
        let (who, what, result) = (who.to_owned(), format!("sign in {how}"), result.to_owned());
        self.server.audit(AuditEntry { who, what, result, ..actor.audit_entry() });
    }
}
