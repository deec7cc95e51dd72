//! `GET /v1/trust`: the cluster's certificate authorities and certificates, and when they expire.

use base::UnixMs;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trust::{Authority, CertificateStatus};

/// The certificates with their expiry times, and the progress of a rotation of the authority.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TrustStatus {
    pub stage: TrustStage,
    /// Oldest first. There are two authorities during a rotation.
    pub authorities: Vec<AuthorityStatus>,
    /// The certificates that config servers, agents and nodes last presented.
    pub certificates: Vec<CertificateStatus>,
    /// During a rotation: the processes that have not yet been seen to complete the current stage.
    pub waits_for: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AuthorityStatus {
    /// SHA-256 of its certificate.
    pub fingerprint: String,
    pub made_at: UnixMs,
    pub expires_at: UnixMs,
    /// This authority signs new certificates.
    pub signs: bool,
}

/// The authorities of a cluster, with their private keys. These keys allow impersonating any process.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Trust {
    /// Oldest first. Empty until the first leader has stored an authority; two during a rotation.
    pub authorities: Vec<Authority>,
    #[serde(default)]
    pub stage: TrustStage,
}

/// The stage of a rotation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TrustStage {
    #[default]
    Settled,
    /// The new authority is being distributed; the old authority still signs.
    Spreading,
    /// The new authority signs, and all certificates are being renewed.
    Renewing,
}

impl Trust {
    /// The authority that signs new certificates.
    pub fn signer(&self) -> Option<&Authority> {
        match self.stage {
            TrustStage::Spreading => self.authorities.first(),
            TrustStage::Settled | TrustStage::Renewing => self.authorities.last(),
        }
    }

    /// The certificates of all authorities as PEM, oldest first.
    pub fn certificates(&self) -> Vec<String> {
        self.authorities.iter().map(|authority| authority.certificate.clone()).collect()
    }
}
