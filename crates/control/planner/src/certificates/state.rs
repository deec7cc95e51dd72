//! By whom the processes of the cluster know each other, and how one authority takes the place of another.
//!
//! ```text
//!            RotateTrust              everybody believes both         every certificate is of the new one
//!   Settled ------------> Spreading ---------------------> Renewing ---------------------> Settled
//!    [old]                [old, new]                       [old, new]                       [new]
//!                          old signs                        new signs
//! ```
//!
//! Invariants
//! - At each moment every certificate in use is of an authority that everybody believes.
//! - Each step is a command of its own that says from where it leads on: said twice, or late, it changes nothing.

use api::{EventKind, TrustStage};
use base::UnixMs;
use trust::{Authority, ClientAuthority};

use crate::state::{Rejected, State};

const NO_AUTHORITY: &str =
    "authority: the links of this cluster are plain, since it was founded without `--encrypt`";

impl State {
    pub(crate) fn found_trust(&mut self, authority: &Authority) -> Result<Option<u64>, Rejected> {
        if !self.trust.authorities.is_empty() {
            return Err(Rejected::Conflict("the cluster has its authority already".to_owned()));
        }
        self.trust.authorities.push(authority.clone());
        Ok(None)
    }

    pub(crate) fn rotate_trust(
        &mut self,
        at: UnixMs,
        authority: &Authority,
    ) -> Result<Option<u64>, Rejected> {
        let trust = &mut self.trust;
        if trust.authorities.is_empty() {
            return Err(Rejected::NotFound(NO_AUTHORITY.to_owned()));
        }
        if trust.stage != TrustStage::Settled {
            return Err(Rejected::Conflict(
                "the authority is being replaced already; see `pollux trust status`".to_owned(),
            ));
        }
        trust.authorities.push(authority.clone());
        trust.stage = TrustStage::Spreading;
        Ok(Some(self.leave_trust_event(at, "a new authority is made known to all processes")))
    }

    pub(crate) fn advance_trust(
        &mut self,
        at: UnixMs,
        stage: TrustStage,
        newest: &str,
    ) -> Result<Option<u64>, Rejected> {
        let trust = &mut self.trust;
        let found = trust.authorities.last().and_then(|authority| authority.fingerprint().ok());
        if trust.stage != stage || found.as_deref() != Some(newest) {
            return Err(Rejected::Conflict("the rotation is further already".to_owned()));
        }
        let message = match stage {
            TrustStage::Settled => {
                return Err(Rejected::Conflict("no rotation is under way".to_owned()));
            }
            TrustStage::Spreading => {
                trust.stage = TrustStage::Renewing;
                "all processes get certificates of the new authority"
            }
            TrustStage::Renewing => {
                trust.stage = TrustStage::Settled;
                trust.authorities.drain(..trust.authorities.len() - 1);
                "the old authority is dropped: the rotation is complete"
            }
        };
        Ok(Some(self.leave_trust_event(at, message)))
    }

    pub(crate) fn add_client_authority(
        &mut self,
        at: UnixMs,
        authority: &ClientAuthority,
        present: usize,
    ) -> Result<Option<u64>, Rejected> {
        if self.client_authorities.len() != present {
            return Err(Rejected::Conflict("the CA for clients has just changed".to_owned()));
        }
        self.client_authorities.push(authority.clone());
        let message = "clients need a new CA file before the next step: see `pollux trust ca`";
        Ok((present > 0).then(|| self.leave_trust_event(at, message)))
    }

    pub(crate) fn drop_client_authority(&mut self, at: UnixMs) -> Result<Option<u64>, Rejected> {
        if self.client_authorities.len() < 2 {
            return Err(Rejected::Conflict("the CA for clients has no successor".to_owned()));
        }
        self.client_authorities.remove(0);
        Ok(Some(self.leave_trust_event(at, "instances get certificates of the new CA for clients")))
    }

    fn leave_trust_event(&mut self, at: UnixMs, message: &str) -> u64 {
        self.leave_event(at, EventKind::AuthorityChanged, None, message.to_owned())
    }
}
