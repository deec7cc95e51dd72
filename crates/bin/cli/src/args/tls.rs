//! The options for the TLS of an instance, in `instance create` and `instance set`.

use std::path::Path;

use api::ANY_TLS_PORT;
use clap::Args;

use super::value::keyword;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TlsMode {
    Off,
    Optional,
    Required,
}

/// The text of a PEM file, which may be a private key.
#[derive(Clone, PartialEq)]
pub(crate) struct Pem(String);

impl std::fmt::Debug for Pem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Pem(..)")
    }
}

#[derive(Debug, Default, PartialEq, Args)]
#[group(skip)]
pub(crate) struct Tls {
    /// TLS for clients, at a second port: `optional`, `required` or `off`. See `pollux help secure`
    #[arg(long, value_name = "MODE", value_parser = mode)]
    pub(crate) tls: Option<TlsMode>,
    /// DNS names and IP addresses for the certificate, besides the addresses of the hosts
    #[arg(long, value_name = "NAME,...")]
    pub(crate) tls_names: Option<String>,
    /// Your certificate with its chain (PEM), instead of a certificate of the cluster's CA. The cluster keeps a copy
    #[arg(long, value_name = "FILE", value_parser = pem, requires = "tls_key", conflicts_with = "tls_names")]
    pub(crate) tls_cert: Option<Pem>,
    /// The private key of --tls-cert (PEM, without a password)
    #[arg(long, value_name = "FILE", value_parser = pem, requires = "tls_cert")]
    pub(crate) tls_key: Option<Pem>,
}

impl Tls {
    /// The parameters that the options stand for. A certificate or a name without a mode switches TLS on.
    pub(crate) fn params(&self) -> impl Iterator<Item = (String, String)> {
        let both = self.tls_cert.as_ref().zip(self.tls_key.as_ref());
        let port = if self.tls == Some(TlsMode::Off) { "0" } else { ANY_TLS_PORT };
        let required = self.tls.map(|mode| if mode == TlsMode::Required { "yes" } else { "no" });
        let params = [
            ("tls-port", (*self != Tls::default()).then(|| port.to_owned())),
            ("tls-required", required.map(str::to_owned)),
            ("tls-names", self.tls_names.clone()),
            ("tls-pem", both.map(|(cert, key)| format!("{}\n{}\n", cert.0.trim(), key.0.trim()))),
        ];
        params.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)))
    }
}

fn mode(text: &str) -> Result<TlsMode, String> {
    match keyword(text).as_str() {
        "off" | "no" | "none" => Ok(TlsMode::Off),
        "optional" => Ok(TlsMode::Optional),
        "required" => Ok(TlsMode::Required),
        _ => Err("`optional` keeps the plain port, `required` refuses clients without TLS, and `off` closes the TLS port".to_owned()),
    }
}

fn pem(path: &str) -> Result<Pem, String> {
    let bytes = base::text_file::read(Path::new(path))
        .map_err(|error| format!("cannot read it: {error}"))?;
    // Comments outside of the blocks may have any encoding.
    Ok(Pem(String::from_utf8_lossy(&bytes).into_owned()))
}
