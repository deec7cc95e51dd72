//! The first call to a cluster that is known by the fingerprint of its authority only, from a token that a person has carried.
//!
//! A config server sends its authority's certificate along. If that has the fingerprint, it is the one that the person meant, and
//! the server's own certificate is looked at as ever. Nothing is said to anybody else.

use std::sync::Arc;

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
    let provider = Arc::new(aws_lc_rs::default_provider());
    gather_entropy(&provider);
    let verifier = Arc::new(Pinned { pin: pin.to_owned(), provider: Arc::clone(&provider) });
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
        let is_meant = |other: &&CertificateDer<'_>| {
            self.pin.len() == PIN_DIGITS
                && hex::encode(&Sha256::digest(other)).starts_with(&self.pin)
        };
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
