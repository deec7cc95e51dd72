//! What goes wrong between two processes, in words for a person.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter;

use rustls::{AlertDescription, CertificateError, InvalidMessage};

/// What a failed connection means, if TLS is the reason; looks through the causes of `error`.
pub fn explain(error: &(dyn Error + 'static)) -> Option<String> {
    let mut next = Some(error);
    while let Some(error) = next {
        let io = error.downcast_ref::<io::Error>().and_then(|error| error.get_ref());
        if let Some(found) =
            error.downcast_ref().or_else(|| io.and_then(|inner| inner.downcast_ref()))
        {
            return Some(words(found));
        }
        next = match io {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    None
}

/// Why a connection failed: what TLS means by it, or the innermost cause. The errors around that one are for programmers,
/// and may hold a secret such as a URL.
pub fn why_failed(error: &(dyn Error + 'static)) -> String {
    if let Some(why) = explain(error) {
        return why;
    }
    let innermost = causes(error).last().unwrap_or(error);
    match innermost.downcast_ref::<io::Error>().and_then(plain) {
        Some(words) => words.to_owned(),
        None => innermost.to_string(),
    }
}

/// Why a request by HTTP has no answer, without its URL. `is_connect` and `is_timeout` are what the HTTP client says of its
/// error.
pub fn why_unanswered(error: &(dyn Error + 'static), is_connect: bool, is_timeout: bool) -> String {
    if let Some(why) = explain(error) {
        return why;
    }
    if let Some(wrong) = causes(error).find_map(|cause| cause.downcast_ref::<serde_json::Error>()) {
        return format!("its answer is not understood: {wrong}");
    }
    let words = match (is_connect, is_timeout) {
        (true, true) => "it does not accept the connection in time",
        (false, true) => "it does not answer in time",
        (false, false) => "the connection was lost before it answered",
        (true, false) => match causes(error).find_map(|cause| cause.downcast_ref::<io::Error>()) {
            Some(failure) => match plain(failure) {
                Some(words) => words,
                None => return format!("there is no connection: {failure}"),
            },
            None => "there is no connection",
        },
    };
    words.to_owned()
}

/// The error, its cause, the cause of that, and so on.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

/// What the commonest failures mean. Many others have no kind of their own, such as too many open files.
fn plain(failure: &io::Error) -> Option<&'static str> {
    match failure.kind() {
        ErrorKind::ConnectionRefused => Some("nothing listens there"),
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
            Some("there is no way to its host")
        }
        _ => None,
    }
}

fn words(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the other side does not speak TLS".to_owned()
        }
        rustls::Error::NoCertificatesPresented => "the other side shows no certificate".to_owned(),
        rustls::Error::InvalidCertificate(error) => certificate(error),
        rustls::Error::AlertReceived(alert) => match alert {
            AlertDescription::UnknownCA | AlertDescription::DecryptError => {
                "the other side does not know the authority of this one's certificate: another cluster, or an authority that was \
                 replaced"
                    .to_owned()
            }
            AlertDescription::CertificateExpired => {
                "the other side finds this one's certificate expired: was it renewed, are the clocks right?".to_owned()
            }
            AlertDescription::CertificateUnknown => {
                "the other side takes no process of this role, name or cluster".to_owned()
            }
            AlertDescription::CertificateRequired => {
                "the other side wants a certificate, and this one has none".to_owned()
            }
            other => format!("the other side breaks off the handshake: {other:?}"),
        },
        other => other.to_string(),
    }
}

fn certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "the other side's certificate is of an authority that is not known here: another cluster, or one that was replaced"
                .to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            format!("the other side's certificate has expired, or a clock is wrong: {error}")
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            format!("the other side's certificate is not valid yet; a clock is wrong: {error}")
        }
        CertificateError::Other(unwanted) => unwanted.0.to_string(),
        other => format!("the other side's certificate is not accepted: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What libraries put around an error.
    #[derive(Debug, thiserror::Error)]
    #[error("error sending request for url (https://me:secret@there/)")]
    struct Wrapped(#[source] Box<dyn Error + Send + Sync>);

    fn wrapped(error: impl Into<Box<dyn Error + Send + Sync>>) -> Wrapped {
        Wrapped(error.into())
    }

    #[test]
    fn a_failed_connection_is_explained_by_its_innermost_cause() {
        let check = |error: Wrapped, expect: &str| assert_eq!(why_failed(&error), expect);
        check(wrapped(io::Error::from(ErrorKind::ConnectionRefused)), "nothing listens there");
        let unreachable = io::Error::from(ErrorKind::NetworkUnreachable);
        check(wrapped(wrapped(unreachable)), "there is no way to its host");
        check(wrapped(io::Error::other("too many open files")), "too many open files");
        check(wrapped("status code 503"), "status code 503");
        let unknown = io::Error::other(rustls::Error::NoCertificatesPresented);
        check(wrapped(unknown), "the other side shows no certificate");
        let alone = io::Error::from(ErrorKind::ConnectionRefused);
        assert_eq!(why_failed(&alone), "nothing listens there");
    }

    #[test]
    fn a_request_without_an_answer_is_explained() {
        let check = |error: Wrapped, (is_connect, is_timeout): (bool, bool), expect: &str| {
            assert_eq!(why_unanswered(&error, is_connect, is_timeout), expect);
        };
        let refused = || wrapped(io::Error::from(ErrorKind::ConnectionRefused));
        check(refused(), (true, false), "nothing listens there");
        let full = io::Error::other("too many open files");
        check(wrapped(full), (true, false), "there is no connection: too many open files");
        check(wrapped("dns error"), (true, false), "there is no connection");
        check(refused(), (true, true), "it does not accept the connection in time");
        check(refused(), (false, true), "it does not answer in time");
        check(refused(), (false, false), "the connection was lost before it answered");
        let unknown = io::Error::other(rustls::Error::NoCertificatesPresented);
        check(wrapped(unknown), (true, false), "the other side shows no certificate");
        let wrong = serde_json::from_str::<u8>("<html>").unwrap_err();
        let expect = format!("its answer is not understood: {wrong}");
        check(wrapped(wrong), (false, false), &expect);
    }
}
