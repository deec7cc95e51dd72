//! Who is trusted to vouch for peers, and to speak for itself.
//!
//! A certificate that signs others may not be shown by a peer, say the rules of the web, and rustls keeps them. OpenSSL, and
//! with it Redis, accepts one that is itself among the authorities: one self-signed certificate for the server, its clients
//! and as the authority is what many people have.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

/// Certificates that are trusted as they are.
#[derive(Clone, Debug)]
pub(crate) struct Authorities {
    pub(crate) roots: Arc<RootCertStore>,
    certificates: Vec<CertificateDer<'static>>,
}

impl Authorities {
    /// `certificates` are those that `roots` was made of, or more.
    pub(crate) fn new(
        roots: RootCertStore,
        certificates: Vec<CertificateDer<'static>>,
    ) -> Authorities {
        Authorities { roots: Arc::new(roots), certificates }
    }

    /// Whether `refusal` only says that an authority speaks for itself. It is then valid at this time: that is checked first.
    /// The handshake proves that the peer has its key.
    pub(crate) fn forgives(&self, refusal: &Error, shown: &CertificateDer<'_>) -> bool {
        let Error::InvalidCertificate(CertificateError::Other(other)) = refusal else {
            return false;
        };
        matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity))
            && self.certificates.iter().any(|known| known.as_ref() == shown.as_ref())
    }
}

/// Checks clients by the rules of `strict`, except that an authority may speak for itself.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    pub(crate) strict: Arc<dyn ClientCertVerifier>,
    pub(crate) authorities: Authorities,
}

impl ClientCertVerifier for ClientVerifier {
    fn offer_client_auth(&self) -> bool {
        self.strict.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.strict.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.strict.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self.strict.verify_client_cert(end_entity, intermediates, now) {
            Err(refusal) if self.authorities.forgives(&refusal, end_entity) => {
                Ok(ClientCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.strict.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.strict.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.strict.supported_verify_schemes()
    }
}
