//! The identified caller of a request, and what that caller may do.

use std::net::IpAddr;

use api::routes::Rule;
use api::{ApiError, AuditEntry, CSRF_HEADER, ErrorCode, PersonRole, SECRET_HEADER};

/// Longest path below which a reverse proxy may serve the config server.
const PREFIX_BYTES_MAX: usize = 128;

/// The identified caller of a request. Handlers get it as `Extension<Actor>`.
#[derive(Clone, Debug, Default)]
pub struct Actor {
    /// The name for the audit log: `alice`, `token deploy`, `cluster secret (root@a)`. Empty for an anonymous caller.
    pub who: String,
    pub from: Option<IpAddr>,
    /// `None`: an anonymous caller, who may read only what is open to everybody.
    pub role: Option<PersonRole>,
    /// The instances that the caller may see and change. Empty means all instances.
    pub instances: Vec<String>,
    pub sees_data: bool,
    /// A process of the cluster, or the command line.
    pub has_secret: bool,
    /// For a signed-in user, the SHA-256 of the session cookie.
    pub session: Option<String>,
    /// The request carried the session's CSRF token, which only the console's pages know.
    pub is_from_own_page: bool,
    /// The base URL that the browser used, without a trailing slash: `https://10.0.0.1:7379`, `https://example.com/pollux`.
    pub site: String,
}

impl Actor {
    /// Refuses a request that `rule` does not allow. `is_safe`: the HTTP method only reads. `is_open`: whether reading
    /// needs no sign-in.
    pub fn check(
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
                "users sign in at {}/; programs send `authorization: Bearer TOKEN`, or {SECRET_HEADER}",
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

    /// The hint for a caller with insufficient rights.
    pub fn how_to_get_more(&self) -> &'static str {
        match self.session {
            Some(_) => "an administrator can change it: `pollux user set`",
            None => "an administrator can make another token: `pollux user token create`",
        }
    }

    /// The error for a caller who may not see keys and values.
    pub fn may_not_see(&self) -> ApiError {
        forbidden(format!("{} may not see keys and values", self.who))
    }

    /// Whether the caller has access to the instance with this name.
    pub fn sees(&self, instance: &str) -> bool {
        self.instances.is_empty() || self.instances.iter().any(|name| name == instance)
    }

    /// Whether the caller may change users, tokens and everything else that concerns the whole cluster.
    pub fn is_administrator(&self) -> bool {
        self.role == Some(PersonRole::Administrator) && self.instances.is_empty()
    }

    /// The user's name, if the caller is a signed-in user.
    pub(crate) fn user(&self) -> Option<&str> {
        self.session.as_ref().map(|_| self.who.as_str())
    }

    /// The path below which a reverse proxy serves this config server, such as `/pollux`. Usually empty.
    pub fn prefix(&self) -> &str {
        plain_prefix(host_and_prefix(&self.site).1)
    }

    /// An audit entry that names only this caller. The entry gets its number and its time when it is applied.
    pub fn audit_entry(&self) -> AuditEntry {
        AuditEntry {
            who: self.who.clone(),
            from: self.from.map_or(String::new(), |from| from.to_string()),
            ..AuditEntry::default()
        }
    }

    /// Whether the browser uses HTTPS, so that cookies can be marked `Secure`.
    pub(crate) fn is_secure(&self) -> bool {
        self.site.starts_with("https://")
    }
}

pub(crate) fn wrong_secret() -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, "the cluster secret is missing or wrong")
        .hint(format!("send the header {SECRET_HEADER}; `pollux up` keeps it in pollux.json"))
}

pub fn forbidden(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Forbidden, text)
}

/// The value of `X-Forwarded-Prefix` without a slash at its end. Empty unless the value is a plain path: the prefix goes into HTML,
/// cookies and redirects.
pub(crate) fn plain_prefix(text: &str) -> &str {
    let prefix = text.strip_suffix('/').unwrap_or(text);
    let is_plain = |segment: &str| {
        !matches!(segment, "" | "." | "..")
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
    };
    let is_path = prefix.strip_prefix('/').is_some_and(|path| path.split('/').all(is_plain));
    if is_path && prefix.len() <= PREFIX_BYTES_MAX { prefix } else { "" }
}

/// Splits `https://example.com/pollux` into `example.com` and `/pollux`.
pub(crate) fn host_and_prefix(site: &str) -> (&str, &str) {
    let rest = site.split_once("://").map_or("", |(_, rest)| rest);
    rest.split_at(rest.find('/').unwrap_or(rest.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
