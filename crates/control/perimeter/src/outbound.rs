//! HTTP requests to servers outside of the cluster, whose certificates are checked against the authorities of the system.

use std::net::IpAddr;
use std::time::Duration;

use reqwest::{Client, Url, redirect};

const CONNECT: Duration = Duration::from_secs(5);
const ANSWER: Duration = Duration::from_secs(10);

/// A client for the server of `url` that follows no redirects. Make one for each request: requests are rare, and the
/// authorities of the system may change.
pub fn client(url: &Url) -> Result<Client, String> {
    let client = Client::builder()
        .connect_timeout(CONNECT)
        .timeout(ANSWER)
        .redirect(redirect::Policy::none());
    // An HTTP proxy cannot reach the loopback addresses of this machine.
    let client = if is_loopback(url) { client.no_proxy() } else { client };
    let built = match url.scheme() {
        "https" => {
            trust::install_provider();
            client.build()
        }
        // Without TLS no authorities are needed, which a small system may lack.
        _ => client.tls_backend_preconfigured(trust::rules_for_http(None)).build(),
    };
    built.map_err(|error| trust::why_failed(&error))
}

/// Why a request failed. The text does not contain the URL, which may be a secret.
pub fn why_unanswered(error: &reqwest::Error) -> String {
    trust::why_unanswered(error, error.is_connect(), error.is_timeout())
}

/// Whether the server is on this machine.
pub fn is_loopback(url: &Url) -> bool {
    is_this_machine(url.host_str().unwrap_or_default().trim_matches(['[', ']']))
}

/// Whether the name or address is that of this machine, and reaches no other.
pub fn is_this_machine(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Whether the traffic is safe from eavesdropping: it uses TLS, or stays on this machine.
pub fn is_private(url: &Url) -> bool {
    match url.scheme() {
        "https" => true,
        "http" => is_loopback(url),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_called_without_tls() {
        for (url, expect) in [
            ("https://login.example.com/a", true),
            ("http://127.0.0.1:8080/a", true),
            ("http://[::1]:8080", true),
            ("http://localhost", true),
            ("http://login.example.com", false),
            ("http://127.0.0.1.example.com", false),
            ("ftp://127.0.0.1", false),
            ("http://10.0.0.1", false),
        ] {
            assert_eq!(is_private(&Url::parse(url).expect(url)), expect, "{url}");
        }
    }
}
