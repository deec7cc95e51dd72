//! The CA that the clients of instances trust, and the certificates that servers show to those clients.
//!
//! This CA is not the [`Authority`](crate::Authority) of the processes. That authority is replaced automatically, which would lock
//! out every application. And a certificate of this CA opens no link inside the cluster.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, UnixMs};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use serde::{Deserialize, Serialize};

use crate::authority::{
    CLOCK_LATE, IssueError, PublicKey, beginning, fingerprint, instant, ms, new_key,
};

/// Applications keep the CA's file, so the CA must outlast them.
const AUTHORITY_LIFE: Duration = Duration::from_hours(24 * 365 * 30);
/// How long the certificate of a server is valid. It is renewed after half of this time.
pub const SERVER_LIFE: Duration = Duration::from_hours(24 * 365);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientAuthority {
    cluster: ClusterId,
    made_at: UnixMs,
    /// PEM.
    pub certificate: String,
    /// PKCS#8 (PEM).
    key: String,
}

impl fmt::Debug for ClientAuthority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClientAuthority({})", self.fingerprint())
    }
}

impl ClientAuthority {
    pub fn create(cluster: ClusterId, now: UnixMs) -> Result<ClientAuthority, IssueError> {
        let key = new_key()?;
        let certificate = authority_params(cluster, now).self_signed(&key)?.pem();
        Ok(ClientAuthority { cluster, made_at: now, certificate, key: key.serialize_pem() })
    }

    pub fn fingerprint(&self) -> String {
        fingerprint(&self.certificate).unwrap_or_default()
    }

    /// The certificate (PEM) of a server that clients call by these DNS names and IP addresses.
    pub fn issue(
        &self,
        subject: &str,
        names: &[String],
        public_key: &str,
        now: UnixMs,
    ) -> Result<String, IssueError> {
        let public_key = PublicKey::parse(public_key).ok_or(IssueError::PublicKey)?;
        let key = KeyPair::from_pem(&self.key)?;
        let issuer = Issuer::new(authority_params(self.cluster, self.made_at), key);
        let mut params = CertificateParams::new(names)?;
        params.not_before = instant(UnixMs(now.0.saturating_sub(ms(CLOCK_LATE))));
        params.not_after = instant(now.plus_ms(ms(SERVER_LIFE)));
        params.distinguished_name.remove(DnType::CommonName);
        params.distinguished_name.push(DnType::CommonName, subject);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(&public_key, &issuer)?.pem())
    }

    /// The rules of a server in this process, with a new key and its certificate.
    pub fn server(
        &self,
        subject: &str,
        names: &[String],
        now: UnixMs,
    ) -> Result<Arc<ServerConfig>, String> {
        let key = crate::NewKey::generate().map_err(|error| error.to_string())?;
        let certificate = self.issue(subject, names, &key.public(), now);
        server_of_pem(&key.pem_with(&certificate.map_err(|error| error.to_string())?))
    }
}

/// The same for the same arguments: a certificate must name its CA as the CA's own certificate does.
fn authority_params(cluster: ClusterId, made_at: UnixMs) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.not_before = beginning();
    params.not_after = instant(made_at.plus_ms(ms(AUTHORITY_LIFE)));
    params.distinguished_name.remove(DnType::CommonName);
    params.distinguished_name.push(DnType::OrganizationName, format!("Pollux {cluster}"));
    params.distinguished_name.push(DnType::CommonName, format!("CA for clients, {}", made_at.0));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

/// The rules of a server with the certificates and the key in this PEM text. The error says what is wrong with the text.
pub fn server_of_pem(pem: &str) -> Result<Arc<ServerConfig>, String> {
    let chain = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    let chain =
        chain.ok().filter(|it| !it.is_empty()).ok_or("there is no certificate in PEM format")?;
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .map_err(|_| "there is no private key in PEM format, or the key has a password")?;
    let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key));
    config.map(Arc::new).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            "the key does not belong to the first certificate".into()
        }
        error => format!("the certificate or the key cannot be used: {error}"),
    })
}

/// Whether a certificate can have this name: a DNS name, which may begin with `*.`, or an IP address.
pub fn is_server_name(name: &str) -> bool {
    let base = name.strip_prefix("*.");
    match ServerName::try_from(base.unwrap_or(name)) {
        Ok(ServerName::DnsName(_)) => !name.ends_with('.'),
        Ok(_) => base.is_none(),
        Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NewKey;

    #[test]
    fn a_text_needs_a_certificate_and_its_own_key() {
        let now = UnixMs(1_800_000_000_000);
        let authority = ClientAuthority::create(ClusterId(1), now).unwrap();
        let [key, other] = [(); 2].map(|()| NewKey::generate().unwrap());
        let names = ["*.example.org".to_owned(), "::1".to_owned()];
        let certificate = authority.issue("shop", &names, &key.public(), now).unwrap();
        let problem = |pem: &str| server_of_pem(pem).err().unwrap_or_default();
        assert_eq!(problem(&key.pem_with(&certificate).replace('\n', "\r\n")), "");
        assert!(problem(&other.pem_with(&certificate)).contains("does not belong"));
        assert!(problem(&certificate).contains("no private key"));
        assert!(problem(&key.pem_with("")).contains("no certificate"));
    }

    #[test]
    fn names_are_those_that_clients_compare() {
        for name in ["db.example.org", "*.example.org", "10.0.0.1", "::1", "localhost"] {
            assert!(is_server_name(name), "{name}");
        }
        for name in ["", "a b", "db:6379", "*.10.0.0.1", "a.*.org", "bücher.example", "db."] {
            assert!(!is_server_name(name), "{name}");
        }
    }
}
