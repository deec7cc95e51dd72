//! The credentials in the headers of a request, and who they belong to.
//!
//! ```text
//!   x-pollux-secret            processes and the command line: may do everything
//!   authorization: Bearer      a program with its own token
//!   cookie pollux-session-...  a user; changes carry x-pollux-csrf, and come from the console's pages
//!   x-pollux-for               with the secret: another config server forwards for a token or a user
//! ```

use std::net::{IpAddr, SocketAddr};

use api::routes::Rule;
use api::{ApiError, BY_HEADER, CLUSTER_HEADER, CSRF_HEADER, ErrorCode, PersonRole, SECRET_HEADER};
use base::clock;
use http::{HeaderMap, HeaderValue, header};

use crate::actor::{Actor, forbidden, host_and_prefix, plain_prefix, wrong_secret};
use crate::secrets::{TOKEN_ID_BYTES, hash_of, is_same_secret};
use crate::service::Auth;

/// The caller that a config server forwards for: `session HASH`, `token ID HASH` or `nobody`. This header and the next
/// two count only together with the cluster's secret.
pub const FOR_HEADER: &str = "x-pollux-for";
/// IP address of the caller.
pub const FROM_HEADER: &str = "x-pollux-from";
/// The base URL that the browser used: `https://10.0.0.1:7379`.
pub const SITE_HEADER: &str = "x-pollux-site";

/// The longest name that a caller with the secret can give for the audit log.
const BY_BYTES_MAX: usize = 128;

/// The credential that a request presents. It has not been verified yet, except for the cluster's secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Credential {
    Nothing,
    Secret,
    /// The SHA-256 of the session cookie.
    Session(String),
    /// Public part, and SHA-256 of the secret part.
    Token {
        id: String,
        hash: String,
    },
}

/// All that a request says about its caller.
#[derive(Debug)]
pub struct Claim {
    pub credential: Credential,
    /// Another config server forwarded the request, and has already checked its origin.
    pub is_forwarded: bool,
    pub from: Option<IpAddr>,
    pub site: String,
    by: Option<String>,
    csrf: Option<HeaderValue>,
}

impl Claim {
    /// Reads the claim from the headers. Cluster id and secret must be right if they are present, and internal requests
    /// must name the cluster. The id is checked first, so a caller from another cluster does not learn whether its
    /// secret is right. `signs_in`: the request begins a session, so an earlier session is ignored.
    pub fn of(
        auth: &Auth,
        peer: Option<SocketAddr>,
        headers: &HeaderMap,
        rule: Rule,
        signs_in: bool,
    ) -> Result<Claim, ApiError> {
        match headers.get(CLUSTER_HEADER).map(HeaderValue::as_bytes) {
            Some(theirs) if theirs == auth.cluster.to_string().as_bytes() => {}
            None if rule != Rule::Process => {}
            Some(_) | None => {
                let text = format!("this is a config server of cluster {}", auth.cluster);
                return Err(ApiError::new(ErrorCode::ForeignCluster, text)
                    .hint(format!("send the header {CLUSTER_HEADER}")));
            }
        }
        let has_secret = match headers.get(SECRET_HEADER) {
            Some(theirs) if is_same_secret(theirs.as_bytes(), auth.secret.as_bytes()) => true,
            Some(_) => return Err(wrong_secret()),
            None => false,
        };
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let forwarded = text(FOR_HEADER).filter(|_| has_secret).map(Credential::from_header);
        let from = text(FROM_HEADER).and_then(|from| from.parse().ok());
        let site = text(SITE_HEADER).map(str::to_owned);
        let csrf = headers.get(CSRF_HEADER).cloned();
        if let Some(credential) = forwarded {
            let site = site.unwrap_or_default();
            return Ok(Claim { credential, is_forwarded: true, from, site, by: None, csrf });
        }
        let credential = match has_secret {
            true => Credential::Secret,
            false if signs_in => Credential::Nothing,
            false => Credential::of(headers, &auth.session_cookie()),
        };
        let by = text(BY_HEADER).filter(|_| has_secret);
        Ok(Claim {
            credential,
            is_forwarded: false,
            from: peer.map(|peer| peer.ip().to_canonical()),
            site: site_of(auth, headers),
            by: by.map(|by| by[..by.len().min(BY_BYTES_MAX)].to_owned()),
            csrf,
        })
    }

    /// Refuses changes from foreign web pages. Such a page can make a browser send the session cookie, but the browser
    /// also sends the page's address in `Origin`.
    pub fn check_origin(
        &self,
        auth: &Auth,
        headers: &HeaderMap,
        signs_in: bool,
    ) -> Result<(), ApiError> {
        if self.is_forwarded {
            return Ok(());
        }
        let has_session = matches!(self.credential, Credential::Session(_));
        let Some(origin) = headers.get(header::ORIGIN) else {
            return match has_session {
                false => Ok(()),
                true => Err(forbidden("a change with a session needs the header origin")),
            };
        };
        let is_signing_in = signs_in && self.credential == Credential::Nothing;
        if !has_session && !is_signing_in {
            let text = "changes are not taken from web pages";
            return Err(ApiError::new(ErrorCode::Unauthorized, text));
        }
        let origin = origin.to_str().unwrap_or_default().split_once("://");
        let (own, _) = host_and_prefix(&self.site);
        let is_own = origin.is_some_and(|(scheme, host)| {
            // A reverse proxy may terminate TLS for a server that has none.
            let own = without_usual_port(scheme == "https", own);
            host.eq_ignore_ascii_case(own) && (scheme == "https" || !auth.is_encrypted)
        });
        match is_own {
            true => Ok(()),
            false => Err(forbidden("changes are taken from pages of this address only").hint(
                "a proxy between the browser and the config server has to leave the header host as it is",
            )),
        }
    }

    /// Looks the credential up in the state that this server has applied.
    pub fn identify(&self, auth: &Auth) -> Result<Actor, ApiError> {
        // The state is fetched only if needed: while it is held, the next commit has to copy it.
        let state = || auth.server.state();
        let now = clock::unix_ms();
        let nobody = Actor { from: self.from, site: self.site.clone(), ..Actor::default() };
        Ok(match &self.credential {
            Credential::Nothing => nobody,
            Credential::Secret => Actor {
                who: match &self.by {
                    Some(by) => format!("cluster secret ({by})"),
                    None => "cluster secret".to_owned(),
                },
                role: Some(PersonRole::Administrator),
                sees_data: true,
                has_secret: true,
                ..nobody
            },
            Credential::Session(hash) => match state().people.session(hash, now) {
                None => nobody,
                Some((session, user)) => Actor {
                    who: session.person.clone(),
                    role: Some(user.role),
                    instances: user.instances.clone(),
                    sees_data: user.sees_data,
                    session: Some(hash.clone()),
                    is_from_own_page: self.csrf.as_ref().is_some_and(|csrf| {
                        is_same_secret(csrf.as_bytes(), session.csrf.0.as_bytes())
                    }),
                    ..nobody
                },
            },
            Credential::Token { id, hash } => {
                let state = state();
                let token = state.people.token(id, now);
                let token = token
                    .filter(|token| is_same_secret(hash.as_bytes(), token.hash.as_bytes()))
                    .ok_or_else(|| {
                        let text = "the token is not known, or its time is over";
                        ApiError::new(ErrorCode::Unauthorized, text)
                            .hint("`pollux user token create` makes another one")
                    })?;
                Actor {
                    who: format!("token {}", token.name),
                    role: Some(token.role),
                    instances: token.instances.clone(),
                    sees_data: token.sees_data,
                    ..nobody
                }
            }
        })
    }
}

impl Credential {
    /// `name`: the name of the session cookie.
    fn of(headers: &HeaderMap, name: &str) -> Credential {
        let authorization = headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
        if let Some((scheme, token)) = authorization.and_then(|text| text.split_once(' '))
            && scheme.eq_ignore_ascii_case("bearer")
            && let Some((id, secret)) = own_token(token.trim())
        {
            return Credential::Token { id: id.to_owned(), hash: hash_of(secret) };
        }
        match cookie(headers, name) {
            Some(session) if !session.is_empty() => Credential::Session(hash_of(session)),
            Some(_) | None => Credential::Nothing,
        }
    }

    /// The value of [`FOR_HEADER`] for a forwarded request.
    pub fn to_header(&self) -> String {
        match self {
            Credential::Nothing | Credential::Secret => "nobody".to_owned(),
            Credential::Session(hash) => format!("session {hash}"),
            Credential::Token { id, hash } => format!("token {id} {hash}"),
        }
    }

    fn from_header(text: &str) -> Credential {
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["session", hash] => Credential::Session(hash.to_owned()),
            ["token", id, hash] => Credential::Token { id: id.to_owned(), hash: hash.to_owned() },
            // An unknown value must not get the rights of the secret that came with it.
            _ => Credential::Nothing,
        }
    }
}

/// The id and the secret of a token in Pollux's format. A gateway may send its own kind of token in the same header.
fn own_token(token: &str) -> Option<(&str, &str)> {
    let (id, secret) = token.split_once('.')?;
    let is_id = id.len() == 2 * TOKEN_ID_BYTES && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then_some((id, secret))
}

/// The value of a cookie. Cookies of other programs on this host may contain any bytes, and are skipped.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes);
    let pairs = lines.flat_map(|line| line.split(|byte| *byte == b';'));
    let mut pairs = pairs.filter_map(|it| std::str::from_utf8(it).ok()?.split_once('='));
    pairs.find(|(found, _)| found.trim() == name).map(|(_, value)| value.trim())
}

/// The base URL under which the browser reached this server.
fn site_of(auth: &Auth, headers: &HeaderMap) -> String {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let is_secure = auth.is_encrypted || text("x-forwarded-proto").is_some_and(is_https);
    let host = without_usual_port(is_secure, text("host").unwrap_or_default());
    let host = host.split('/').next().unwrap_or_default();
    let prefix = plain_prefix(text("x-forwarded-prefix").unwrap_or_default());
    format!("{}://{host}{prefix}", if is_secure { "https" } else { "http" })
}

/// Whether the browser uses HTTPS, according to `X-Forwarded-Proto`. The first entry is from the proxy nearest to the
/// browser.
fn is_https(schemes: &str) -> bool {
    let first = schemes.split(',').next().unwrap_or_default();
    first.trim().eq_ignore_ascii_case("https")
}

/// Removes the default port, which browsers omit and some proxies add.
fn without_usual_port(is_secure: bool, host: &str) -> &str {
    host.strip_suffix(if is_secure { ":443" } else { ":80" }).unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_show_who_asks() {
        let check = |name: &'static str, value: &str, expect: Credential| {
            let value = HeaderValue::from_str(value).expect("a header");
            let headers = [(header::HeaderName::from_static(name), value)].into_iter().collect();
            assert_eq!(Credential::of(&headers, "pollux-session"), expect);
            assert_eq!(Credential::from_header(&expect.to_header()), expect);
        };
        check("cookie", "a=b; pollux-session=s; c=d", Credential::Session(hash_of("s")));
        check("cookie", "pollux-session=", Credential::Nothing);
        check("cookie", "not-pollux-session=s", Credential::Nothing);
        let token = Credential::Token { id: "5f0c7a11".into(), hash: hash_of("s") };
        check("authorization", "bearer 5f0c7a11.s", token);
        for of_gateway in ["Bearer opaque", "Bearer eyJhbGciOiJub25lIn0.e30.c2ln", "Bearer ya29.a0"]
        {
            check("authorization", of_gateway, Credential::Nothing);
        }
        check("authorization", "Basic YTpi", Credential::Nothing);
    }

    #[test]
    fn cookies_of_others_do_not_matter() {
        let line =
            HeaderValue::from_bytes(b"who=Jos\xE9; name=Jos\xC3\xA9; s=1; x").expect("a header");
        let headers: HeaderMap = [(header::COOKIE, line)].into_iter().collect();
        assert_eq!(cookie(&headers, "s"), Some("1"));
        assert_eq!(cookie(&headers, "who"), None);
    }

    #[test]
    fn proxies_write_the_same_address_in_several_ways() {
        for (schemes, expect) in
            [("https", true), ("HTTPS, http", true), ("http, https", false), ("", false)]
        {
            assert_eq!(is_https(schemes), expect, "{schemes}");
        }
        for (is_secure, host, expect) in [
            (true, "a.example:443", "a.example"),
            (false, "a.example:80", "a.example"),
            (true, "a.example:80", "a.example:80"),
            (true, "[::1]:7379", "[::1]:7379"),
        ] {
            assert_eq!(without_usual_port(is_secure, host), expect);
        }
    }
}
