//! An identity in use: the rules of TLS for connections that begin now, kept fresh while the process runs.
//!
//! ```text
//!   file --load--> Current { key, certificate, authorities } <--asked at each handshake-- ServerConfig, ClientConfig
//!     ^               | replaced as a whole
//!     '-- looked at once a second by a thread of its own, so that nobody who serves waits for a disk
//! ```
//!
//! TLS 1.3 only, AES-GCM only: both ends are ours.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::thread;
use std::time::Duration;

use base::ClusterId;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{
    ClientHello, NoServerSessionStorage, ParsedCertificate, ResolvesServerCert,
    WebPkiClientVerifier,
};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, OtherError,
    RootCertStore, ServerConfig, SignatureScheme,
};

use crate::authority::fingerprint;
use crate::identity::{Identity, IdentityError, Own};
use crate::name::{Name, Role};

/// How often the file is looked at.
const LOOK: Duration = Duration::from_secs(1);

/// Who may begin a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Peers {
    /// Processes of these roles.
    Only(&'static [Role]),
    /// Everybody; who shows a certificate must be a process of this cluster.
    Anybody,
}

/// See the module.
#[derive(Debug)]
pub struct Credentials {
    source: Option<Source>,
    provider: Arc<CryptoProvider>,
    current: RwLock<Arc<Current>>,
}

/// Where an identity comes from, again and again.
#[derive(Debug)]
enum Source {
    File(PathBuf),
    /// Of a process without a certificate: whom it believes.
    Authorities(ClusterId, PathBuf),
}

impl Source {
    fn load(&self) -> Result<Identity, IdentityError> {
        match self {
            Source::File(path) => Identity::load(path),
            Source::Authorities(cluster, path) => Identity::stranger(*cluster, path),
        }
    }
}

/// Everything that follows from one identity.
#[derive(Debug)]
struct Current {
    identity: Identity,
    seal: String,
    own: Option<Arc<CertifiedKey>>,
    roots: Arc<RootCertStore>,
    clients: Arc<dyn ClientCertVerifier>,
}

impl Current {
    fn new(identity: Identity, provider: &Arc<CryptoProvider>) -> Result<Current, IdentityError> {
        let mut roots = RootCertStore::empty();
        for authority in &identity.authorities {
            roots.add(certificate(authority)?)?;
        }
        let roots = Arc::new(roots);
        let clients =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider))
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?;
        let own = match &identity.own {
            None => None,
            Some(own) => {
                let key = PrivateKeyDer::from_pem_slice(own.key.as_bytes())
                    .map_err(|_| IdentityError::Pem)?;
                let mut chain = vec![certificate(&own.issued.certificate)?];
                if own.issued.name.role == Role::Config {
                    // For those that know the authority by its fingerprint only.
                    let is_issuer =
                        |pem: &&String| fingerprint(pem).as_ref() == Some(&own.issued.issuer);
                    let issuer = identity.authorities.iter().find(is_issuer);
                    chain.extend(issuer.map(|pem| certificate(pem)).transpose()?);
                }
                Some(Arc::new(CertifiedKey::from_der(chain, key, provider)?))
            }
        };
        let seal = identity.seal();
        Ok(Current { identity, seal, own, roots, clients })
    }
}

fn certificate(pem: &str) -> Result<CertificateDer<'static>, IdentityError> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| IdentityError::Pem)
}

impl Credentials {
    pub fn new(identity: Identity) -> Result<Arc<Credentials>, IdentityError> {
        Credentials::made(identity, None)
    }

    /// Of an identity in a file, which [`Credentials::keep_fresh`] follows.
    pub fn open(file: &Path) -> Result<Arc<Credentials>, IdentityError> {
        let source = Source::File(file.to_owned());
        Credentials::made(source.load()?, Some(source))
    }

    /// Of a process that has no certificate; see [`Identity::stranger`].
    pub fn stranger(cluster: ClusterId, file: &Path) -> Result<Arc<Credentials>, IdentityError> {
        let source = Source::Authorities(cluster, file.to_owned());
        Credentials::made(source.load()?, Some(source))
    }

    fn made(identity: Identity, source: Option<Source>) -> Result<Arc<Credentials>, IdentityError> {
        let mut provider = aws_lc_rs::default_provider();
        provider.cipher_suites = vec![
            aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256,
            aws_lc_rs::cipher_suite::TLS13_AES_256_GCM_SHA384,
        ];
        let provider = Arc::new(provider);
        gather_entropy(&provider);
        let current = Arc::new(Current::new(identity, &provider)?);
        Ok(Arc::new(Credentials { source, provider, current: RwLock::new(current) }))
    }

    fn current(&self) -> Arc<Current> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn identity(&self) -> Identity {
        self.current().identity.clone()
    }

    /// Tells which identity is in use: equal for equal certificates.
    pub fn seal(&self) -> String {
        self.current().seal.clone()
    }

    /// Connections that begin from now on go by `identity`.
    pub fn replace(&self, identity: Identity) -> Result<(), IdentityError> {
        let current = Arc::new(Current::new(identity, &self.provider)?);
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = current;
        Ok(())
    }

    /// Takes over what the file holds now; whether that is news.
    ///
    /// # Errors
    /// The file cannot be used: what was in use stays so.
    pub fn refresh(&self) -> Result<bool, IdentityError> {
        let Some(source) = &self.source else { return Ok(false) };
        let identity = source.load()?;
        if identity == self.current().identity {
            return Ok(false);
        }
        self.replace(identity)?;
        Ok(true)
    }

    /// Follows the file until these credentials are dropped. `tell` hears of news, and of each trouble once.
    pub fn keep_fresh(
        self: &Arc<Credentials>,
        tell: impl Fn(Result<&str, &IdentityError>) + Send + 'static,
    ) -> std::io::Result<()> {
        let credentials = Arc::downgrade(self);
        thread::Builder::new().name("credentials".to_owned()).spawn(move || {
            let mut trouble = None;
            loop {
                thread::sleep(LOOK);
                let Some(credentials) = credentials.upgrade() else { return };
                match credentials.refresh() {
                    Ok(is_news) => {
                        trouble = None;
                        if is_news {
                            tell(Ok(&credentials.seal()));
                        }
                    }
                    Err(error) => {
                        let text = error.to_string();
                        if trouble.as_ref() != Some(&text) {
                            tell(Err(&error));
                            trouble = Some(text);
                        }
                    }
                }
            }
        })?;
        Ok(())
    }

    /// The rules for connections that others begin.
    pub fn acceptor(self: &Arc<Credentials>, peers: Peers) -> Arc<ServerConfig> {
        let rules = Arc::new(Rules { credentials: Arc::clone(self), peers });
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("the provider has ciphers of TLS 1.3")
            .with_client_cert_verifier(Arc::clone(&rules) as Arc<dyn ClientCertVerifier>)
            .with_cert_resolver(rules);
        // A session that is resumed is one that nobody looks at.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Arc::new(config)
    }

    /// The rules for connections to processes of this role. A node is called by its [`Name::label`], and must be that very node;
    /// config servers are called by any address.
    pub fn connector(self: &Arc<Credentials>, role: Role) -> ClientConfig {
        let roles: &'static [Role] = match role {
            Role::Config => &[Role::Config],
            Role::Agent => &[Role::Agent],
            Role::Node => &[Role::Node],
            Role::Proxy => &[Role::Proxy],
        };
        let peers = Peers::Only(roles);
        let rules = Arc::new(Rules { credentials: Arc::clone(self), peers });
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("the provider has ciphers of TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&rules) as Arc<dyn ServerCertVerifier>)
            .with_client_cert_resolver(rules);
        config.resumption = Resumption::disabled();
        config.enable_sni = false;
        config
    }
}

/// Has the process gather its entropy now. Built without our `.cargo/config.toml` AWS-LC does so at the first use, from the jitter of the processor: some
/// 85 ms of its time, and many times that on a busy machine. In a handshake that would count against the time limits of both ends.
pub(crate) fn gather_entropy(provider: &CryptoProvider) {
    // Without random numbers each handshake fails, and says why.
    let _ = provider.secure_random.fill(&mut [0]);
}

/// For a program's calls to config servers; without credentials it believes nobody, and plain calls are all that it can make.
pub fn rules_for_http(credentials: Option<&Arc<Credentials>>) -> ClientConfig {
    match credentials {
        Some(credentials) => credentials.connector(Role::Config),
        None => ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("the provider has ciphers of TLS 1.3")
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth(),
    }
}

/// Asked by rustls at each handshake.
#[derive(Debug)]
struct Rules {
    credentials: Arc<Credentials>,
    peers: Peers,
}

/// A process that is not the one, or not of the kind, that is wanted here.
#[derive(Debug, thiserror::Error)]
enum Unwanted {
    #[error("{found} is of another cluster than {cluster}")]
    Cluster { found: Name, cluster: ClusterId },
    #[error("{0} has no business here: its role is another one")]
    Role(Name),
    #[error("{found} answers where {wanted} was expected")]
    Other { found: Name, wanted: String },
    #[error("the certificate names no process of a cluster")]
    Nameless,
}

impl Rules {
    /// Looks at the name in a certificate that is good otherwise.
    fn check(
        &self,
        certificate: &CertificateDer<'_>,
        called: Option<&ServerName<'_>>,
    ) -> Result<(), rustls::Error> {
        let refuse = |unwanted: Unwanted| -> Result<(), rustls::Error> {
            Err(CertificateError::Other(OtherError(Arc::new(unwanted))).into())
        };
        let Ok(name) = Name::of(certificate) else { return refuse(Unwanted::Nameless) };
        let cluster = self.credentials.current().identity.cluster;
        if name.cluster != cluster {
            return refuse(Unwanted::Cluster { found: name, cluster });
        }
        if let Peers::Only(roles) = self.peers
            && !roles.contains(&name.role)
        {
            return refuse(Unwanted::Role(name));
        }
        match called {
            Some(ServerName::DnsName(wanted))
                if name.role == Role::Node && wanted.as_ref() != name.label() =>
            {
                refuse(Unwanted::Other { found: name, wanted: wanted.as_ref().to_owned() })
            }
            _ => Ok(()),
        }
    }
}

impl ResolvesServerCert for Rules {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.credentials.current().own.clone()
    }
}

impl ResolvesClientCert for Rules {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let current = self.credentials.current();
        // One that has run out would be refused; without any, who may do so gets a new one.
        let is_over = |own: &Own| UnixTime::now().as_secs() >= own.issued.expires_at.seconds();
        current.own.clone().filter(|_| !current.identity.own.as_ref().is_some_and(is_over))
    }

    fn has_certs(&self) -> bool {
        self.credentials.current().own.is_some()
    }
}

impl ClientCertVerifier for Rules {
    fn client_auth_mandatory(&self) -> bool {
        self.peers != Peers::Anybody
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let current = self.credentials.current();
        let verified = current.clients.verify_client_cert(end_entity, intermediates, now)?;
        self.check(end_entity, None)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.credentials.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.credentials.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.credentials.provider.signature_verification_algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for Rules {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        called: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.credentials.provider.signature_verification_algorithms.all;
        let roots = &self.credentials.current().roots;
        verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)?;
        self.check(end_entity, Some(called))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        ClientCertVerifier::verify_tls12_signature(self, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        ClientCertVerifier::verify_tls13_signature(self, message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ClientCertVerifier::supported_verify_schemes(self)
    }
}
