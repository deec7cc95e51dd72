//! The cluster's own authority: a key that signs certificates, and the certificate that all processes know it by.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use base::{ClusterId, UnixMs, hex};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SignatureAlgorithm,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::name::Name;

/// How long an authority is good for.
const AUTHORITY_LIFE: Duration = Duration::from_hours(24 * 365 * 5);
/// How long the certificate of a process is good for. It is renewed when half of that is over.
pub const NAME_LIFE: Duration = Duration::from_hours(24 * 7);
/// So far a clock may be behind others, and the certificates that are made by it are still good for them.
pub const CLOCK_LATE: Duration = Duration::from_hours(24 * 30);
/// All certificates are good from the beginning of 2020 on (seconds of Unix time). With their own time, a cluster that was founded
/// by a clock which is ahead would lock itself out when that is corrected.
const GOOD_FROM: u64 = 1_577_836_800;
/// A point of the curve P-256, not compressed.
const PUBLIC_KEY_BYTES: usize = 65;

/// Signs certificates. Whoever has one can be anybody in the cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    pub cluster: ClusterId,
    pub made_at: UnixMs,
    /// Its own certificate (PEM), which is no secret.
    pub certificate: String,
    /// PKCS#8 (PEM).
    key: String,
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Authority({})", fingerprint(&self.certificate).unwrap_or_default())
    }
}

/// A certificate that was signed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Issued {
    pub name: Name,
    /// PEM.
    pub certificate: String,
    /// Fingerprint of the authority that signed it.
    pub issuer: String,
    pub issued_at: UnixMs,
    pub expires_at: UnixMs,
}

/// Why nothing was signed.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    #[error("that is no public key: {PUBLIC_KEY_BYTES} bytes of a point of P-256, in hexadecimal")]
    PublicKey,
    #[error("{name} is of another cluster than {cluster}")]
    ForeignName { name: Name, cluster: ClusterId },
    #[error("the authority cannot be used: {0}")]
    Authority(#[from] rcgen::Error),
    #[error("the authority's certificate is damaged")]
    Certificate,
}

impl Authority {
    /// A new one, of a new key.
    pub fn create(cluster: ClusterId, now: UnixMs) -> Result<Authority, IssueError> {
        let key = new_key()?;
        let certificate = authority_params(cluster, now).self_signed(&key)?.pem();
        Ok(Authority { cluster, made_at: now, certificate, key: key.serialize_pem() })
    }

    /// See [`fingerprint`].
    pub fn fingerprint(&self) -> Result<String, IssueError> {
        fingerprint(&self.certificate).ok_or(IssueError::Certificate)
    }

    pub fn expires_at(&self) -> UnixMs {
        self.made_at.plus_ms(ms(AUTHORITY_LIFE))
    }

    /// Vouches for `name` and the key that it has, for [`NAME_LIFE`]. `addresses` are for programs that compare them with the
    /// address that they called: curl and its like.
    pub fn issue(
        &self,
        name: &Name,
        public_key: &str,
        addresses: &[IpAddr],
        now: UnixMs,
    ) -> Result<Issued, IssueError> {
        self.issue_for(name, public_key, addresses, now, NAME_LIFE)
    }

    /// The same for another time.
    pub fn issue_for(
        &self,
        name: &Name,
        public_key: &str,
        addresses: &[IpAddr],
        now: UnixMs,
        life: Duration,
    ) -> Result<Issued, IssueError> {
        if name.cluster != self.cluster {
            return Err(IssueError::ForeignName { name: name.clone(), cluster: self.cluster });
        }
        let public_key = PublicKey::parse(public_key).ok_or(IssueError::PublicKey)?;
        let key = KeyPair::from_pem(&self.key)?;
        let issuer = Issuer::new(authority_params(self.cluster, self.made_at), key);
        let expires_at = now.plus_ms(ms(life));
        let mut params = CertificateParams::default();
        params.not_before = beginning();
        params.not_after = instant(expires_at);
        params.distinguished_name.remove(DnType::CommonName);
        params.distinguished_name.push(DnType::CommonName, name.label());
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        params.subject_alt_names.push(SanType::URI(name.to_string().try_into()?));
        if !addresses.is_empty() {
            let local = IpAddr::from(Ipv4Addr::LOCALHOST);
            let others =
                addresses.iter().copied().filter(|ip| *ip != local && !ip.is_unspecified());
            params
                .subject_alt_names
                .extend([local].into_iter().chain(others).map(SanType::IpAddress));
            params.subject_alt_names.push(SanType::DnsName("localhost".try_into()?));
        }
        Ok(Issued {
            name: name.clone(),
            certificate: params.signed_by(&public_key, &issuer)?.pem(),
            issuer: self.fingerprint()?,
            issued_at: now,
            expires_at,
        })
    }
}

/// The curve is named, because signers of all releases take only P-256, and the default of rcgen changes.
pub(crate) fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

/// SHA-256 of a certificate (PEM), in hexadecimal. `None`: it is no certificate.
pub fn fingerprint(certificate: &str) -> Option<String> {
    let der = CertificateDer::from_pem_slice(certificate.as_bytes()).ok()?;
    Some(hex::encode(&Sha256::digest(&der)))
}

/// The same for the same arguments: what is signed must name the authority as its own certificate does.
fn authority_params(cluster: ClusterId, made_at: UnixMs) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.not_before = beginning();
    params.not_after = instant(made_at.plus_ms(ms(AUTHORITY_LIFE)));
    params.distinguished_name.remove(DnType::CommonName);
    let name = format!("Pollux cluster {cluster}, {}", made_at.0);
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    params
}

pub(crate) fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) fn beginning() -> time::OffsetDateTime {
    instant(UnixMs(GOOD_FROM * 1000))
}

/// Certificates know whole seconds.
pub(crate) fn instant(at: UnixMs) -> time::OffsetDateTime {
    time::OffsetDateTime::UNIX_EPOCH + Duration::from_secs(at.seconds())
}

pub(crate) struct PublicKey(Vec<u8>);

impl PublicKey {
    pub(crate) fn parse(text: &str) -> Option<PublicKey> {
        if text.len() != 2 * PUBLIC_KEY_BYTES {
            return None;
        }
        hex::decode(text).filter(|bytes| bytes[0] == 4).map(PublicKey)
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}
