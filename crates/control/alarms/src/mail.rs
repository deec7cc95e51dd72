//! Messages by email, through the configured SMTP server.

use std::net::IpAddr;
use std::time::Duration;

use api::MailServer;
use base::random;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, MIME_VERSION_1_0};
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncSmtpTransport, AsyncTransport as _, Message as Letter, Tokio1Executor};
use perimeter::outbound::is_this_machine;
use planner::alarms::model::{Mail, MailSecurity};
use planner::users::model::Hidden;

use crate::message::Message;

/// The longest wait for each reply of the server. The last reply comes only after its spam check.
const ANSWER: Duration = Duration::from_secs(25);
/// Where mail programs speak TLS from the first byte on.
const TLS_PORT: u16 = 465;
/// The longest address, server name, user name or password, in bytes.
const PART_BYTES_MAX: usize = 1024;
/// Longest name of a host (RFC 5321, section 4.5.3.1.2), bytes.
const DOMAIN_BYTES_MAX: usize = 255;
/// A longer text becomes a summary, bytes. Every server takes 64 KiB (RFC 5321, section 4.5.3.1.7).
const TEXT_BYTES_MAX: usize = 48 << 10;
const SERVER_FORM: &str =
    "server: HOST:PORT, such as smtp.example.org:587, without smtp:// and without a user";

/// Whether the text is a valid email address.
pub fn is_address(text: &str) -> bool {
    text.len() <= PART_BYTES_MAX && text.parse::<Mailbox>().is_ok()
}

/// Checks the requested mail server, and returns it in the stored form. An empty password keeps the stored password of
/// the same server and user. An error is a text for the user.
pub fn check(wanted: &MailServer, known: Option<&Mail>) -> Result<Option<Mail>, String> {
    if *wanted == MailServer::default() {
        return Ok(None);
    }
    let MailServer { server, security, user, password, from, ehlo_name } = wanted;
    let (host, port) = place(server).ok_or(SERVER_FORM)?;
    if !ehlo_name.is_empty() && !is_host(ehlo_name) {
        return Err("the name for EHLO is that of a host, such as db1.example.org".to_owned());
    }
    let security = match security.as_str() {
        "" if port == TLS_PORT => MailSecurity::Tls,
        "" | "starttls" => MailSecurity::StartTls,
        "tls" => MailSecurity::Tls,
        "plain" if is_this_machine(host) => MailSecurity::Plain,
        "plain" => {
            return Err(
                "plain: only to a server on this machine, as others would hear it".to_owned()
            );
        }
        _ => return Err("security: starttls, tls or plain".to_owned()),
    };
    if !is_address(from) {
        return Err("from: an address, such as pollux@example.org".to_owned());
    }
    if user.len().max(password.len()).max(server.len()) > PART_BYTES_MAX {
        return Err(format!("each part has at most {PART_BYTES_MAX} bytes"));
    }
    // The stored password must not be sent to a different server.
    let kept = known.filter(|known| (&known.server, &known.user) == (server, user));
    let password = match (password.is_empty(), kept) {
        (true, Some(known)) => known.password.clone(),
        _ => Hidden(password.clone()),
    };
    let (server, user, from) = (server.clone(), user.clone(), from.clone());
    Ok(Some(Mail { server, security, user, password, from }))
}

fn place(server: &str) -> Option<(&str, u16)> {
    let (host, port) = server.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']);
    let port = port.parse::<u16>().ok().filter(|port| *port > 0)?;
    is_host(host).then_some((host, port))
}

/// Whether the text is the name of a host, or an IP address.
fn is_host(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_name = (1..=DOMAIN_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_letter);
    // An address of IPv6 may name its interface: fe80::1%eth0.
    is_name || text.split('%').next().is_some_and(|address| address.parse::<IpAddr>().is_ok())
}

/// The name for EHLO, which RFC 5321 (section 4.1.4) wants fully qualified. Relays refuse `localhost` and names without a domain, so the
/// domain of the sender completes or replaces those.
fn own_name(host: &str, domain: &str) -> String {
    let host = host.trim().trim_end_matches(".localdomain");
    if !is_host(host) || host.starts_with("localhost") {
        domain.to_owned()
    } else if host.contains('.') {
        host.to_owned()
    } else {
        format!("{host}.{domain}")
    }
}

/// `ehlo_name`: may be empty.
pub(crate) async fn send(
    server: &Mail,
    ehlo_name: &str,
    to: &str,
    message: &Message,
) -> Result<(), String> {
    let mailbox = |text: &str| {
        text.parse::<Mailbox>().map_err(|_| format!("{text:?} is no address that mail can go to"))
    };
    let from = mailbox(&server.from)?;
    let name = match ehlo_name {
        "" => {
            let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
            own_name(&host, from.email.domain())
        }
        name => name.to_owned(),
    };
    // The default ends in `@localhost`, which spam filters count against a message.
    let id = random::token::<16>().ok().map(|id| format!("<{id}@{}>", from.email.domain()));
    let letter = Letter::builder()
        .from(from)
        .to(mailbox(to)?)
        .message_id(id)
        .subject(message.subject())
        .header(MIME_VERSION_1_0)
        .header(ContentType::TEXT_PLAIN)
        .body(message.text(TEXT_BYTES_MAX))
        .map_err(|error| format!("the message cannot be written: {error}"))?;
    let sent = transport(server, name)?.send(letter).await;
    sent.map(drop).map_err(|error| trust::explain(&error).unwrap_or_else(|| error.to_string()))
}

fn transport(server: &Mail, name: String) -> Result<AsyncSmtpTransport<Tokio1Executor>, String> {
    let (host, port) = place(&server.server).ok_or(SERVER_FORM)?;
    let rules = || {
        TlsParameters::new(host.to_owned()).map_err(|error| format!("TLS cannot be used: {error}"))
    };
    let tls = match server.security {
        MailSecurity::StartTls => Tls::Required(rules()?),
        MailSecurity::Tls => Tls::Wrapper(rules()?),
        MailSecurity::Plain => Tls::None,
    };
    let builder = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(host);
    let name = match name.parse() {
        Ok(IpAddr::V4(address)) => ClientId::Ipv4(address),
        Ok(IpAddr::V6(address)) => ClientId::Ipv6(address),
        Err(_) => ClientId::Domain(name),
    };
    let builder = builder.port(port).hello_name(name).tls(tls).timeout(Some(ANSWER));
    let login = || Credentials::new(server.user.clone(), server.password.0.clone());
    Ok(match server.user.is_empty() {
        true => builder.build(),
        false => builder.credentials(login()).build(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(server: &str, security: &str, password: &str) -> MailServer {
        MailServer {
            server: server.to_owned(),
            security: security.to_owned(),
            user: "pollux".to_owned(),
            password: password.to_owned(),
            from: "Pollux <pollux@example.org>".to_owned(),
            ehlo_name: String::new(),
        }
    }

    #[test]
    fn mail_is_plain_on_this_machine_only() {
        for (server, security, expect) in [
            ("mail.example.org:587", "", Some(MailSecurity::StartTls)),
            ("mail.example.org:465", "", Some(MailSecurity::Tls)),
            ("mail.example.org:25", "plain", None),
            ("localhost:25", "plain", Some(MailSecurity::Plain)),
            ("[::1]:25", "plain", Some(MailSecurity::Plain)),
            ("mail.example.org", "", None),
            ("mail.example.org:0", "", None),
            ("smtp://mail.example.org:587", "", None),
            ("me@mail.example.org:587", "", None),
            ("mail example.org:587", "", None),
            ("mail.example.org:587", "none", None),
        ] {
            let found = check(&wanted(server, security, "s"), None);
            let found = found.ok().flatten().map(|mail| mail.security);
            assert_eq!(found, expect, "{server} {security}");
        }
        assert_eq!(check(&MailServer::default(), None), Ok(None), "no mail is sent any more");
    }

    #[test]
    fn the_name_for_ehlo_has_a_domain() {
        for (host, expect) in [
            ("db1.example.com\n", "db1.example.com"),
            ("db1", "db1.example.org"),
            ("db1.localdomain", "db1.example.org"),
            ("localhost.localdomain", "example.org"),
            ("(none)", "example.org"),
            ("", "example.org"),
        ] {
            assert_eq!(own_name(host, "example.org"), expect);
        }
        let ehlo_name = "a\r\nRCPT TO:<b>".to_owned();
        assert!(check(&MailServer { ehlo_name, ..wanted("a:25", "", "") }, None).is_err());
    }

    #[test]
    fn a_password_stays_with_its_server() {
        let known = check(&wanted("mail.example.org:587", "", "s3cret"), None).unwrap();
        let password = |server: &str| {
            let mail = check(&wanted(server, "", ""), known.as_ref()).unwrap();
            mail.map(|mail| mail.password.0).unwrap_or_default()
        };
        assert_eq!(password("mail.example.org:587"), "s3cret");
        assert_eq!(password("mail.example.com:587"), "");
    }
}
