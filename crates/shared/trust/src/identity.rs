//! What a process shows to others, and by what it knows them: one file, so that its parts always fit together.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use base::{ClusterId, UnixMs, hex};
use rcgen::KeyPair;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::authority::{Issued, NAME_LIFE, fingerprint, ms};
use crate::name::Name;

/// Of a file that is no identity, no more than this (bytes) is read.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A clock that is kept right is not set back by more, ms.
const SET_BACK_MS_MAX: u64 = 3_600_000;

const PEM_END: &str = "-----END CERTIFICATE-----";

/// A process in its cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Identity {
    pub cluster: ClusterId,
    /// Certificates of the authorities that vouch for others (PEM), oldest first.
    pub authorities: Vec<String>,
    /// Without it a process can look at others, but has nothing to show.
    pub own: Option<Own>,
}

/// A certificate with its key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Own {
    #[serde(flatten)]
    pub issued: Issued,
    /// PKCS#8 (PEM).
    pub(crate) key: String,
}

impl fmt::Debug for Own {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Own({})", self.issued.name)
    }
}

impl Own {
    /// Whether it is time for another one: half of its life is over, it is not of the authority that signs now, or it was made by a
    /// clock that was ahead, and is good for too long.
    pub fn is_due(&self, signer: &str, now: UnixMs) -> bool {
        let Issued { issuer, issued_at, expires_at, .. } = &self.issued;
        let life_ms = expires_at.0.saturating_sub(issued_at.0).min(ms(NAME_LIFE));
        let is_early = *issued_at > now.plus_ms(SET_BACK_MS_MAX);
        issuer != signer || is_early || now >= issued_at.plus_ms(life_ms / 2)
    }
}

/// What a process shows, and whom it believes: without keys, for reports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub struct CertificateStatus {
    pub name: Name,
    /// Fingerprint of the authority that signed the certificate.
    pub issuer: String,
    pub issued_at: UnixMs,
    pub expires_at: UnixMs,
    /// Fingerprints of the authorities that the process believes.
    pub authorities: Vec<String>,
}

/// A key that was just made, before anybody vouches for it.
#[derive(Debug)]
pub struct NewKey(KeyPair);

impl NewKey {
    pub fn generate() -> Result<NewKey, IdentityError> {
        Ok(NewKey(crate::authority::new_key()?))
    }

    /// What the signer gets: a point of P-256, in hexadecimal.
    pub fn public(&self) -> String {
        hex::encode(self.0.public_key_raw())
    }

    /// The certificate (PEM) and this key in one text.
    pub fn pem_with(&self, certificate: &str) -> String {
        format!("{certificate}{}", self.0.serialize_pem())
    }

    pub fn certified(&self, issued: Issued) -> Own {
        Own { issued, key: self.0.serialize_pem() }
    }
}

/// Why there is no identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("cannot read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{path} holds no identity: {source}")]
    Damaged { path: PathBuf, source: serde_json::Error },
    #[error("no key can be made: {0}")]
    Key(#[from] rcgen::Error),
    #[error("key, certificate and authorities do not fit together: {0}")]
    Unfit(#[from] rustls::Error),
    #[error("a certificate or key is damaged")]
    Pem,
}

impl Identity {
    /// For a process that has no certificate yet, or never gets one: it believes those whose certificates are in `file` (PEM).
    pub fn stranger(cluster: ClusterId, file: &Path) -> Result<Identity, IdentityError> {
        let text = fs::read_to_string(file)
            .map_err(|source| IdentityError::Read { path: file.to_owned(), source })?;
        let authorities: Vec<String> = text
            .split_inclusive(PEM_END)
            .map(|pem| pem.trim().to_owned() + "\n")
            .filter(|pem| pem.ends_with(&format!("{PEM_END}\n")))
            .collect();
        Ok(Identity { cluster, authorities, own: None })
    }

    /// What there is to tell of it; `None` without a certificate.
    pub fn status(&self) -> Option<CertificateStatus> {
        let Issued { name, issuer, issued_at, expires_at, .. } = self.own.as_ref()?.issued.clone();
        let authorities = self.authorities.iter().filter_map(|pem| fingerprint(pem)).collect();
        Some(CertificateStatus { name, issuer, issued_at, expires_at, authorities })
    }

    /// Tells identities apart without telling their keys: equal for equal certificates.
    pub fn seal(&self) -> String {
        let own = self.own.iter().map(|own| &own.issued.certificate);
        let digest = self.authorities.iter().chain(own).fold(Sha256::new(), Sha256::chain_update);
        hex::encode(&digest.finalize()[..8])
    }

    pub fn load(path: &Path) -> Result<Identity, IdentityError> {
        let failed = |source| IdentityError::Read { path: path.to_owned(), source };
        let file = File::open(path).map_err(failed)?;
        if file.metadata().map_err(failed)?.len() > FILE_BYTES_MAX {
            return Err(failed(io::ErrorKind::FileTooLarge.into()));
        }
        let text = io::read_to_string(file).map_err(failed)?;
        serde_json::from_str(&text)
            .map_err(|source| IdentityError::Damaged { path: path.to_owned(), source })
    }

    /// Writes it for this user only. After a crash the file is the old one or the new one.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        base::file::replace(path, &serde_json::to_vec_pretty(self)?)
    }
}
