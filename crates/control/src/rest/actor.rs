//! Who makes a request, and what they may do.
//!
//! ```text
//!   x-pollux-secret          processes and the command line: may do everything
//!   authorization: Bearer    a program with a token of its own
//!   cookie pollux-session-... a person; changes name x-pollux-csrf, and come from our own pages
//!   x-pollux-for             beside the secret: another config server asks for one of the last two (forward.rs)
//! ```

use std::net::IpAddr;

use api::routes::Rule;
use api::{
    ApiError, BY_HEADER, CLUSTER_HEADER, CSRF_HEADER, ErrorCode, PersonRole, SECRET_HEADER,
    SESSION_COOKIE,
};
use axum::http::{HeaderMap, HeaderValue, header};
use base::{clock, hex};
use sha2::{Digest as _, Sha256};

use super::app::App;
use super::forward;
use super::listener::Caller;

/// Longest name that a caller with the secret can give itself.
const BY_BYTES_MAX: usize = 128;
/// Longest path below which a reverse proxy may serve the config server.
const PREFIX_BYTES_MAX: usize = 128;
/// Random bytes in the public part of a token.
pub(super) const TOKEN_ID_BYTES: usize = 4;

/// Handlers get it by `Extension<Actor>`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Actor {
    /// For the audit log: `alice`, `token deploy`, `cluster secret (root@a)`; empty: nobody has said who they are.
    pub(crate) who: String,
    pub(crate) from: Option<IpAddr>,
    /// `None`: may read what is open to everybody.
    pub(crate) role: Option<PersonRole>,
    /// What they see and change; empty: all instances.
    pub(crate) instances: Vec<String>,
    pub(crate) sees_data: bool,
    /// A process of the cluster, or the command line.
    pub(crate) has_secret: bool,
    /// Of a person: SHA-256 of what their cookie holds.
    pub(crate) session: Option<String>,
    /// The request named what only pages of ours know.
    pub(crate) is_from_own_page: bool,
    /// Where the browser has called, without a slash at the end: `https://10.0.0.1:7379`, `https://example.com/pollux`.
    pub(crate) site: String,
}

/// What a request shows of the one who makes it. Whether that is good is not known yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Shown {
    Nothing,
    Secret,
    /// SHA-256 of what the cookie holds.
    Session(String),
    /// Public part, and SHA-256 of the secret part.
    Token {
        id: String,
        hash: String,
    },
}

/// All that a request says about its caller.
pub(super) struct Claim {
    pub(super) shown: Shown,
    /// Another config server asks for somebody, and has looked where the request came from.
    pub(super) is_forwarded: bool,
    pub(super) from: Option<IpAddr>,
    pub(super) site: String,
    by: Option<String>,
    csrf: Option<HeaderValue>,
}

impl Claim {
    /// Headers that are given must be right; internal requests must give both cluster and secret. The cluster is looked at first: a
    /// stranger learns that it came to the wrong place, not whether its secret is right. `signs_in`: the request begins a
    /// session, so a former one does not count.
    pub(super) fn of(
        app: &App,
        caller: &Caller,
        headers: &HeaderMap,
        rule: Rule,
        signs_in: bool,
    ) -> Result<Claim, ApiError> {
        match headers.get(CLUSTER_HEADER).map(HeaderValue::as_bytes) {
            Some(theirs) if theirs == app.cluster.to_string().as_bytes() => {}
            None if rule != Rule::Process => {}
            Some(_) | None => {
                let text = format!("this is a config server of cluster {}", app.cluster);
                return Err(ApiError::new(ErrorCode::ForeignCluster, text)
                    .hint(format!("send the header {CLUSTER_HEADER}")));
            }
        }
        let has_secret = match headers.get(SECRET_HEADER) {
            Some(theirs) if is_same_secret(theirs.as_bytes(), app.secret.as_bytes()) => true,
            Some(_) => return Err(wrong_secret()),
            None => false,
        };
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let forwarded = text(forward::FOR_HEADER).filter(|_| has_secret).map(Shown::told);
        let from = text(forward::FROM_HEADER).and_then(|from| from.parse().ok());
        let site = text(forward::SITE_HEADER).map(str::to_owned);
        let csrf = headers.get(CSRF_HEADER).cloned();
        if let Some(shown) = forwarded {
            let site = site.unwrap_or_default();
            return Ok(Claim { shown, is_forwarded: true, from, site, by: None, csrf });
        }
        let shown = match has_secret {
            true => Shown::Secret,
            false if signs_in => Shown::Nothing,
            false => Shown::of(headers, &session_cookie(app)),
        };
        let by = text(BY_HEADER).filter(|_| has_secret);
        Ok(Claim {
            shown,
            is_forwarded: false,
            from: caller.peer.map(|peer| peer.ip().to_canonical()),
            site: site_of(app, headers),
            by: by.map(|by| by[..by.len().min(BY_BYTES_MAX)].to_owned()),
            csrf,
        })
    }

    /// Whether a change may come from where it does: web pages of others can make a browser send our cookie, but not hide their
    /// address, which it says in `Origin`.
    pub(super) fn check_origin(
        &self,
        app: &App,
        headers: &HeaderMap,
        signs_in: bool,
    ) -> Result<(), ApiError> {
        if self.is_forwarded {
            return Ok(());
        }
        let is_person = matches!(self.shown, Shown::Session(_));
        let Some(origin) = headers.get(header::ORIGIN) else {
            return match is_person {
                false => Ok(()),
                true => Err(forbidden("a change with a session needs the header origin")),
            };
        };
        let is_signing_in = signs_in && self.shown == Shown::Nothing;
        if !is_person && !is_signing_in {
            let text = "changes are not taken from web pages";
            return Err(ApiError::new(ErrorCode::Unauthorized, text));
        }
        let origin = origin.to_str().unwrap_or_default().split_once("://");
        let (own, _) = host_and_prefix(&self.site);
        let is_own = origin.is_some_and(|(scheme, host)| {
            // In front of a server without TLS there may be a proxy that speaks it.
            let own = without_usual_port(scheme == "https", own);
            host.eq_ignore_ascii_case(own) && (scheme == "https" || app.signer.is_none())
        });
        match is_own {
            true => Ok(()),
            false => Err(forbidden("changes are taken from pages of this address only").hint(
                "a proxy between the browser and the config server has to leave the header host as it is",
            )),
        }
    }

    /// Who it is, by what this server knows.
    pub(super) fn identify(&self, app: &App) -> Result<Actor, ApiError> {
        // Asked for only where it is needed: whoever holds a state has the next change copy it.
        let state = || app.controller.consensus.state();
        let now = clock::unix_ms();
        let nobody = Actor { from: self.from, site: self.site.clone(), ..Actor::default() };
        Ok(match &self.shown {
            Shown::Nothing => nobody,
            Shown::Secret => Actor {
                who: match &self.by {
                    Some(by) => format!("cluster secret ({by})"),
                    None => "cluster secret".to_owned(),
                },
                role: Some(PersonRole::Administrator),
                sees_data: true,
                has_secret: true,
                ..nobody
            },
            Shown::Session(hash) => match state().people.session(hash, now) {
                None => nobody,
                Some((session, person)) => Actor {
                    who: session.person.clone(),
                    role: Some(person.role),
                    instances: person.instances.clone(),
                    sees_data: person.sees_data,
                    session: Some(hash.clone()),
                    is_from_own_page: self.csrf.as_ref().is_some_and(|csrf| {
                        is_same_secret(csrf.as_bytes(), session.csrf.0.as_bytes())
                    }),
                    ..nobody
                },
            },
            Shown::Token { id, hash } => {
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

impl Shown {
    /// `name`: the cookie that holds a session.
    fn of(headers: &HeaderMap, name: &str) -> Shown {
        let authorization = headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
        if let Some((scheme, token)) = authorization.and_then(|text| text.split_once(' '))
            && scheme.eq_ignore_ascii_case("bearer")
            && let Some((id, secret)) = own_token(token.trim())
        {
            return Shown::Token { id: id.to_owned(), hash: hash_of(secret) };
        }
        match cookie(headers, name) {
            Some(session) if !session.is_empty() => Shown::Session(hash_of(session)),
            Some(_) | None => Shown::Nothing,
        }
    }

    /// As one config server tells another.
    pub(super) fn tell(&self) -> String {
        match self {
            Shown::Nothing | Shown::Secret => "nobody".to_owned(),
            Shown::Session(hash) => format!("session {hash}"),
            Shown::Token { id, hash } => format!("token {id} {hash}"),
        }
    }

    fn told(text: &str) -> Shown {
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["session", hash] => Shown::Session(hash.to_owned()),
            ["token", id, hash] => Shown::Token { id: id.to_owned(), hash: hash.to_owned() },
            // A word that is not known must not be taken for the secret alone.
            _ => Shown::Nothing,
        }
    }
}

/// The two parts of a token that begins as ours do. A gateway in front of the server may send a token of its own in the same header.
fn own_token(token: &str) -> Option<(&str, &str)> {
    let (id, secret) = token.split_once('.')?;
    let is_id = id.len() == 2 * TOKEN_ID_BYTES && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then_some((id, secret))
}

/// What is kept of random secrets: these are too long to be guessed, so a fast hash will do.
pub(super) fn hash_of(secret: &str) -> String {
    hex::encode(&Sha256::digest(secret.as_bytes()))
}

/// The cookie that holds a session. Browsers keep cookies by host, not by port: with one name for all, who signs in to another cluster
/// on the same host would be signed out here.
pub(super) fn session_cookie(app: &App) -> String {
    format!("{SESSION_COOKIE}-{}", app.cluster)
}

/// Other programs on this host have cookies of their own, with any bytes in them.
pub(super) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes);
    let pairs = lines.flat_map(|line| line.split(|byte| *byte == b';'));
    let mut pairs = pairs.filter_map(|it| std::str::from_utf8(it).ok()?.split_once('='));
    pairs.find(|(found, _)| found.trim() == name).map(|(_, value)| value.trim())
}

/// The address by which a browser has found this server.
fn site_of(app: &App, headers: &HeaderMap) -> String {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let is_secure = app.signer.is_some() || text("x-forwarded-proto").is_some_and(is_https);
    let host = without_usual_port(is_secure, text("host").unwrap_or_default());
    let host = host.split('/').next().unwrap_or_default();
    let prefix = plain_prefix(text("x-forwarded-prefix").unwrap_or_default());
    format!("{}://{host}{prefix}", if is_secure { "https" } else { "http" })
}

/// The value of `X-Forwarded-Prefix` without a slash at its end. Empty unless the value is a plain path: the prefix goes into HTML,
/// cookies and redirects.
fn plain_prefix(text: &str) -> &str {
    let prefix = text.strip_suffix('/').unwrap_or(text);
    let is_plain = |segment: &str| {
        !matches!(segment, "" | "." | "..")
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
    };
    let is_path = prefix.strip_prefix('/').is_some_and(|path| path.split('/').all(is_plain));
    if is_path && prefix.len() <= PREFIX_BYTES_MAX { prefix } else { "" }
}

/// Splits `https://example.com/pollux` into `example.com` and `/pollux`.
fn host_and_prefix(site: &str) -> (&str, &str) {
    let rest = site.split_once("://").map_or("", |(_, rest)| rest);
    rest.split_at(rest.find('/').unwrap_or(rest.len()))
}

/// Whether the browser speaks HTTPS, by what proxies say. The first of them is the one that it speaks with.
fn is_https(schemes: &str) -> bool {
    let first = schemes.split(',').next().unwrap_or_default();
    first.trim().eq_ignore_ascii_case("https")
}

/// Browsers leave out the port that goes without saying, and some proxies add it.
fn without_usual_port(is_secure: bool, host: &str) -> &str {
    host.strip_suffix(if is_secure { ":443" } else { ":80" }).unwrap_or(host)
}

fn wrong_secret() -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, "the cluster secret is missing or wrong")
        .hint(format!("send the header {SECRET_HEADER}; `pollux up` keeps it in pollux.json"))
}

pub(super) fn forbidden(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Forbidden, text)
}

impl Actor {
    /// Refuses what the rule does not allow. `is_open`: what everybody may read is open without a sign-in.
    pub(super) fn check(
        &self,
        rule: Rule,
        is_safe: bool,
        is_open: impl Fn() -> bool,
    ) -> Result<(), ApiError> {
        let (needed, is_data) = match rule {
            Rule::Newcomer => return Ok(()),
            Rule::Anyone if self.role.is_some() || is_open() => return Ok(()),
            Rule::Process if self.has_secret => return Ok(()),
            Rule::Process => return Err(wrong_secret()),
            Rule::Anyone => (PersonRole::Viewer, false),
            Rule::Role(role) => (role, false),
            Rule::Data(role) => (role, true),
        };
        let Some(role) = self.role else {
            let text = "this takes a sign-in, a token or the cluster secret";
            return Err(ApiError::new(ErrorCode::Unauthorized, text).hint(format!(
                "people sign in at {}/; programs send `authorization: Bearer TOKEN`, or {SECRET_HEADER}",
                self.site
            )));
        };
        if !is_safe && self.session.is_some() && !self.is_from_own_page {
            return Err(forbidden(format!(
                "a change with a session needs the header {CSRF_HEADER}"
            ))
            .hint("`GET /v1/session` tells its value"));
        }
        if role < needed {
            let text =
                format!("{} has the role {role}, and this takes the role {needed}", self.who);
            return Err(forbidden(text).hint(self.how_to_get_more()));
        }
        if is_data && !self.sees_data {
            return Err(self.may_not_see());
        }
        Ok(())
    }

    /// The hint for somebody whose rights are not enough.
    pub(super) fn how_to_get_more(&self) -> &'static str {
        match self.session {
            Some(_) => "an administrator can change it: `pollux user set`",
            None => "an administrator can make another token: `pollux user token create`",
        }
    }

    /// Refuses what shows keys or values.
    pub(super) fn may_not_see(&self) -> ApiError {
        forbidden(format!("{} may not see keys and values", self.who))
    }

    /// Whether an instance of this name is their business.
    pub(crate) fn sees(&self, instance: &str) -> bool {
        self.instances.is_empty() || self.instances.iter().any(|name| name == instance)
    }

    /// Whether they may change people, tokens and everything else of the whole cluster.
    pub(super) fn is_administrator(&self) -> bool {
        self.role == Some(PersonRole::Administrator) && self.instances.is_empty()
    }

    /// The name of the person, if it is one who is signed in.
    pub(super) fn person(&self) -> Option<&str> {
        self.session.as_ref().map(|_| self.who.as_str())
    }

    /// The path below which a reverse proxy serves this config server, such as `/pollux`. Usually empty.
    pub(super) fn prefix(&self) -> &str {
        plain_prefix(host_and_prefix(&self.site).1)
    }

    /// Whether cookies may be kept to encrypted connections.
    pub(super) fn is_secure(&self) -> bool {
        self.site.starts_with("https://")
    }
}

/// Takes the same time wherever two secrets of one length differ.
pub(crate) fn is_same_secret(theirs: &[u8], ours: &[u8]) -> bool {
    let differences = theirs.iter().zip(ours).fold(0, |all, (a, b)| all | (a ^ b));
    theirs.len() == ours.len() && std::hint::black_box(differences) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_path_is_a_prefix() {
        for (sent, expect) in [("/pollux", "/pollux"), ("/db/pollux-2/", "/db/pollux-2"), ("/", "")]
        {
            assert_eq!(plain_prefix(sent), expect, "{sent}");
        }
        let long = "/a".repeat(PREFIX_BYTES_MAX);
        for sent in ["", "pollux", "//example.com", "/a/../b", "/a\"b", "/a;b", "/a, /b", &long] {
            assert_eq!(plain_prefix(sent), "", "{sent}");
        }
        assert_eq!(host_and_prefix("https://example.com/a/b"), ("example.com", "/a/b"));
        assert_eq!(host_and_prefix("http://[::1]:7379"), ("[::1]:7379", ""));
    }

    #[test]
    fn roles_may_what_their_rules_say() {
        let viewer = Actor { role: Some(PersonRole::Viewer), ..Actor::default() };
        let of = |role| Actor { role: Some(role), sees_data: true, ..Actor::default() };
        let (operator, administrator) = (of(PersonRole::Operator), of(PersonRole::Administrator));
        let process = Actor { has_secret: true, ..administrator.clone() };
        let all = [&Actor::default(), &viewer, &operator, &administrator, &process];
        let check = |rule: Rule, is_open: bool, expect: [u16; 5]| {
            let found = all.map(|actor| match actor.check(rule, true, || is_open) {
                Ok(()) => 200,
                Err(error) => error.status(),
            });
            assert_eq!(found, expect, "{rule:?} {is_open}");
        };
        check(Rule::Newcomer, false, [200; 5]);
        check(Rule::Anyone, true, [200; 5]);
        check(Rule::Anyone, false, [401, 200, 200, 200, 200]);
        check(Rule::Role(PersonRole::Viewer), true, [401, 200, 200, 200, 200]);
        check(Rule::Role(PersonRole::Operator), true, [401, 403, 200, 200, 200]);
        check(Rule::Role(PersonRole::Administrator), true, [401, 403, 403, 200, 200]);
        check(Rule::Data(PersonRole::Viewer), true, [401, 403, 200, 200, 200]);
        check(Rule::Process, true, [401, 401, 401, 401, 200]);
    }

    #[test]
    fn a_change_with_a_session_comes_from_our_own_page() {
        let role = Some(PersonRole::Administrator);
        let mut ann = Actor { role, session: Some("s".into()), ..Actor::default() };
        let change = |actor: &Actor| actor.check(Rule::Role(PersonRole::Viewer), false, || true);
        assert_eq!(change(&ann).map_err(|error| error.code), Err(ErrorCode::Forbidden));
        ann.is_from_own_page = true;
        assert_eq!(change(&ann), Ok(()));
    }

    #[test]
    fn headers_show_who_asks() {
        let check = |name: &'static str, value: &str, expect: Shown| {
            let value = HeaderValue::from_str(value).expect("a header");
            let headers = [(header::HeaderName::from_static(name), value)].into_iter().collect();
            assert_eq!(Shown::of(&headers, "pollux-session"), expect);
            assert_eq!(Shown::told(&expect.tell()), expect);
        };
        check("cookie", "a=b; pollux-session=s; c=d", Shown::Session(hash_of("s")));
        check("cookie", "pollux-session=", Shown::Nothing);
        check("cookie", "not-pollux-session=s", Shown::Nothing);
        let token = Shown::Token { id: "5f0c7a11".into(), hash: hash_of("s") };
        check("authorization", "bearer 5f0c7a11.s", token);
        for of_gateway in ["Bearer opaque", "Bearer eyJhbGciOiJub25lIn0.e30.c2ln", "Bearer ya29.a0"]
        {
            check("authorization", of_gateway, Shown::Nothing);
        }
        check("authorization", "Basic YTpi", Shown::Nothing);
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
