//! The first call to a cluster that is known by the fingerprint of its authority only, from a token that a person has carried.
//!
//! A config server sends its authority's certificate along. If that has the fingerprint, it is the one that the person meant, and
//! the server's own certificate is looked at as ever. Nothing is said to anybody else.

use std::sync::{Arc, OnceLock};

use base::hex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, OtherError, RootCertStore,
    SignatureScheme,
};
use sha2::{Digest as _, Sha256};

use crate::credentials::gather_entropy;
use crate::name::{Name, Role};

/// Digits of a fingerprint that tokens carry: 128 bits, enough against whoever looks for another certificate with the same.
pub const PIN_DIGITS: usize = 32;

/// Rules for calls to config servers of the authority whose fingerprint begins with `pin`.
pub fn rules_for_joining(pin: &str) -> ClientConfig {
    pinned(pin, Arc::default())
}

/// Rules that trust no server. The cell gets the pin of the authority that a config server shows, for a user to compare.
pub fn rules_for_looking() -> (ClientConfig, Arc<OnceLock<String>>) {
    let shown = Arc::default();
    (pinned("", Arc::clone(&shown)), shown)
}

/// Makes our provider the default of the process. An HTTP client needs that default to use the authorities of the system.
pub fn install_provider() {
    // An error means that the same provider is installed already.
    let _ = aws_lc_rs::default_provider().install_default();
}

fn pin_of(certificate: &CertificateDer<'_>) -> String {
    hex::encode(&Sha256::digest(certificate)[..PIN_DIGITS / 2])
}

fn pinned(pin: &str, shown: Arc<OnceLock<String>>) -> ClientConfig {
    let provider = Arc::new(aws_lc_rs::default_provider());
    gather_entropy(&provider);
    let verifier = Arc::new(Pinned { pin: pin.to_owned(), shown, provider: Arc::clone(&provider) });
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider has ciphers of TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    config
}

#[derive(Debug)]
struct Pinned {
    pin: String,
    shown: Arc<OnceLock<String>>,
    provider: Arc<CryptoProvider>,
}

#[derive(Debug, thiserror::Error)]
enum Stranger {
    #[error("the token is of another cluster, or its authority was replaced since: make a new one")]
    Authority,
    #[error("it is no config server that answers")]
    Role,
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let refuse = |why: Stranger| CertificateError::Other(OtherError(Arc::new(why)));
        if let (Ok(Name { role: Role::Config, .. }), [authority]) = (Name::of(end_entity), others) {
            self.shown.get_or_init(|| pin_of(authority));
        }
        let is_meant = |other: &&CertificateDer<'_>| pin_of(other) == self.pin;
        let authority = others.iter().find(is_meant).ok_or(refuse(Stranger::Authority))?;
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], now, algorithms)?;
        match Name::of(end_entity) {
            Ok(Name { role: Role::Config, .. }) => Ok(ServerCertVerified::assertion()),
            _ => Err(refuse(Stranger::Role).into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
