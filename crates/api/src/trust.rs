//! `GET /v1/trust`: by whom the processes of the cluster know each other, and until when.

use base::UnixMs;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trust::Authority;
use trust::CertificateStatus;

/// Certificates with their ends, and how far the change of the authority is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TrustStatus {
    pub stage: TrustStage,
    /// Oldest first; two in a rotation.
    pub authorities: Vec<AuthorityStatus>,
    /// What config servers, agents and nodes show, as they were last seen.
    pub certificates: Vec<CertificateStatus>,
    /// In a rotation: who was not seen yet with what its stage asks for.
    pub waits_for: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AuthorityStatus {
    /// SHA-256 of its certificate.
    pub fingerprint: String,
    pub made_at: UnixMs,
    pub expires_at: UnixMs,
    /// It signs what is signed now.
    pub signs: bool,
}

/// The authorities of a cluster, with their keys: whoever can read this can be anybody.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Trust {
    /// Oldest first: none until the first leader has founded it, two in a rotation.
    pub authorities: Vec<Authority>,
    #[serde(default)]
    pub stage: TrustStage,
}

/// How far a rotation is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TrustStage {
    #[default]
    Settled,
    /// The new authority is made known; the old one signs.
    Spreading,
    /// The new one signs, and all certificates are renewed.
    Renewing,
}

impl Trust {
    /// Who signs now.
    pub fn signer(&self) -> Option<&Authority> {
        match self.stage {
            TrustStage::Spreading => self.authorities.first(),
            TrustStage::Settled | TrustStage::Renewing => self.authorities.last(),
        }
    }

    /// What the certificates of all authorities say, oldest first (PEM).
    pub fn certificates(&self) -> Vec<String> {
        self.authorities.iter().map(|authority| authority.certificate.clone()).collect()
    }
}
