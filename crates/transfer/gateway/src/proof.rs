//! The start of a link: TLS 1.3, then each end proves the secret of the global instance.
//!
//! ```text
//!   client   version u8, length u8, ID, HMAC(secret, "client" | session key)
//!   gateway  verdict u8, and if it accepts: HMAC(secret, "gateway" | session key)
//! ```
//!
//! Regions share no authority, so the gateway's certificate means nothing. The session key is exported from TLS (RFC 8446,
//! 7.5). A relay in the middle has a different key with each end, so it cannot pass a proof on.

use std::io;
use std::sync::{Arc, LazyLock};

use aws_lc_rs::hmac;
use protocol::global::GlobalAccess;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    self, ClientConfig, ConnectionCommon, DigitallySignedStruct, ServerConfig, SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

const VERSION: u8 = 1;
const NAME: &str = "pollux-gateway";
const LABEL: &[u8] = b"EXPORTER-pollux-gateway";
const PROOF_BYTES: usize = 32;
const CLIENT: &[u8] = b"client";
const GATEWAY: &[u8] = b"gateway";

const ACCEPTED: u8 = 0;
const REFUSED: u8 = 1;
const OTHER_VERSION: u8 = 2;

static CONNECTOR: LazyLock<TlsConnector> = LazyLock::new(|| {
    let provider = Arc::new(crypto::aws_lc_rs::default_provider());
    let verifier = Arc::new(AnyCertificate(provider.signature_verification_algorithms));
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has ciphers of TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    TlsConnector::from(Arc::new(config))
});

/// The TLS rules of a gateway, with a new key.
pub(crate) fn acceptor() -> io::Result<TlsAcceptor> {
    let made = rcgen::generate_simple_self_signed([NAME.to_owned()]).map_err(io::Error::other)?;
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    let provider = Arc::new(crypto::aws_lc_rs::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has ciphers of TLS 1.3")
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key)
        .map_err(io::Error::other)?;
    config.send_tls13_tickets = 0;
    Ok(TlsAcceptor::from(Arc::new(config)))
}

pub(crate) async fn connect(
    address: &str,
    access: &GlobalAccess,
) -> io::Result<client::TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::try_from(NAME).expect("the constant is a name");
    let mut stream = CONNECTOR.connect(name, stream).await?;
    let key = hmac::Key::new(hmac::HMAC_SHA256, access.secret.as_bytes());
    let mut hello = vec![VERSION, u8::try_from(access.id.len()).map_err(io::Error::other)?];
    hello.extend_from_slice(access.id.as_bytes());
    hello.extend_from_slice(hmac::sign(&key, &claim(CLIENT, stream.get_ref().1)?).as_ref());
    stream.write_all(&hello).await?;
    stream.flush().await?;
    match stream.read_u8().await? {
        ACCEPTED => {}
        REFUSED => {
            return Err(io::Error::other("it has no such global instance, or another secret"));
        }
        _ => return Err(io::Error::other("it speaks another version of the protocol")),
    }
    let mut proof = [0; PROOF_BYTES];
    stream.read_exact(&mut proof).await?;
    hmac::verify(&key, &claim(GATEWAY, stream.get_ref().1)?, &proof)
        .map_err(|_| io::Error::other("it does not know the secret of the global instance"))?;
    Ok(stream)
}

/// Returns the link, and the access that the client has proved.
pub(crate) async fn accept(
    tls: &TlsAcceptor,
    stream: TcpStream,
    secret_of: impl Fn(&str) -> Option<String>,
) -> io::Result<(server::TlsStream<TcpStream>, GlobalAccess)> {
    stream.set_nodelay(true)?;
    let mut stream = tls.accept(stream).await?;
    let mut verdict = OTHER_VERSION;
    if stream.read_u8().await? == VERSION {
        let (mut id, mut proof) = (vec![0; usize::from(stream.read_u8().await?)], [0; PROOF_BYTES]);
        stream.read_exact(&mut id).await?;
        stream.read_exact(&mut proof).await?;
        let id = String::from_utf8_lossy(&id).into_owned();
        if let Some(secret) = secret_of(&id) {
            let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
            if hmac::verify(&key, &claim(CLIENT, stream.get_ref().1)?, &proof).is_ok() {
                let proof = hmac::sign(&key, &claim(GATEWAY, stream.get_ref().1)?);
                stream.write_all(&[&[ACCEPTED][..], proof.as_ref()].concat()).await?;
                stream.flush().await?;
                return Ok((stream, GlobalAccess { id, secret }));
            }
        }
        verdict = REFUSED;
    }
    stream.write_u8(verdict).await?;
    stream.shutdown().await?;
    Err(io::Error::other("it has not proved the secret of a global instance"))
}

/// What one end signs.
fn claim<D>(end: &[u8], session: &ConnectionCommon<D>) -> io::Result<Vec<u8>> {
    let key = session.export_keying_material([0; PROOF_BYTES], LABEL, None);
    Ok([end, &key.map_err(io::Error::other)?].concat())
}

/// Accepts every certificate. The proof identifies the gateway.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
