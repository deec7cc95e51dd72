//! People and programs that use the REST API, what they may do, and how they sign in.
//!
//! ```text
//!   POST /v1/session {name, password}  -> cookie + SessionStatus   a browser
//!   POST /v1/session {link}            -> the same                 with the one-time link that `pollux up` prints
//!   authorization: Bearer TOKEN                                     a program, with a token of its own
//!   x-pollux-secret: SECRET                                         processes and the command line: may do everything
//! ```

use base::UnixMs;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Header that a browser sends with each change: the value of [`SessionStatus::csrf`].
pub const CSRF_HEADER: &str = "x-pollux-csrf";
/// Cookie that holds a session; `-` and the id of the cluster follow.
pub const SESSION_COOKIE: &str = "pollux-session";
/// Header by which the command line says who uses it, for the audit log. It counts only beside the secret.
pub const BY_HEADER: &str = "x-pollux-by";

/// Longest name of a person.
const PERSON_NAME_BYTES_MAX: usize = 128;

/// Whether `name` may name a person: 1..=128 of `[a-z0-9.@_+-]`, the first a letter or digit, so that it may be an address of email.
pub fn is_person_name(name: &str) -> bool {
    let is_plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let is_legal = |b: u8| is_plain(b) || matches!(b, b'.' | b'@' | b'_' | b'+' | b'-');
    name.len() <= PERSON_NAME_BYTES_MAX
        && name.bytes().next().is_some_and(is_plain)
        && name.bytes().all(is_legal)
}

/// What somebody may do. Each role may do what those before it may.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum PersonRole {
    /// Sees everything except secrets, and reads data.
    #[default]
    Viewer,
    /// Changes data, and operates instances: failover, scale, parameters, who may connect, backups, restore.
    Operator,
    /// Creates and deletes instances, and changes people, groups of networks and the cluster.
    Administrator,
}

impl std::fmt::Display for PersonRole {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            PersonRole::Viewer => "viewer",
            PersonRole::Operator => "operator",
            PersonRole::Administrator => "administrator",
        })
    }
}

/// `GET /v1/people`, and the answer to each change of a person. Never holds a password.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Person {
    pub name: String,
    pub role: PersonRole,
    /// The instances that the person sees and changes; empty: all.
    #[serde(default)]
    pub instances: Vec<String>,
    /// May see keys and values.
    #[serde(default = "yes")]
    pub sees_data: bool,
    /// Signs in with a password; otherwise by OpenID Connect, or with a link.
    #[serde(default)]
    pub has_password: bool,
    pub created_ms: UnixMs,
    #[serde(default)]
    pub last_sign_in_ms: Option<UnixMs>,
}

fn yes() -> bool {
    true
}

/// Body of `PUT /v1/people/{name}`: adds a person, or changes one. What is not named stays.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangePerson {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<PersonRole>,
    /// At least 8 characters. A person may change their own: then `old_password` is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_password: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instances: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sees_data: Option<bool>,
}

impl std::fmt::Debug for ChangePerson {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChangePerson")
            .field("role", &self.role)
            .field("changes_password", &self.password.is_some())
            .field("instances", &self.instances)
            .field("sees_data", &self.sees_data)
            .finish_non_exhaustive()
    }
}

/// Body of `POST /v1/session`: a name and a password, a link, or the secret of an approval.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SignIn {
    #[serde(default)]
    pub name: String,
    #[serde(default)]
    pub password: String,
    /// The secret part of a one-time link; name and password are empty then.
    #[serde(default)]
    pub link: String,
    /// A random secret of the caller. The answer is 404 until a user has [approved](Approval) the code of this secret.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub approval: String,
}

/// Body of `POST /v1/session/approvals`: the program that shows this code may begin one session as the caller.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    pub code: String,
}

/// The code that a user copies from the command line to the console. The code does not reveal the secret.
pub fn approval_code(secret: &str) -> String {
    let digits = crate::proof::prove(secret, "approval").to_ascii_uppercase();
    [&digits[..4], &digits[4..8], &digits[8..12], &digits[12..16]].join("-")
}

impl std::fmt::Debug for SignIn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SignIn").field("name", &self.name).finish_non_exhaustive()
    }
}

/// `GET /v1/session`: who is signed in here. 401 when nobody is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SessionStatus {
    pub person: Person,
    /// Goes with each change in the header [`CSRF_HEADER`].
    pub csrf: String,
    /// The session ends then, or after 8 hours without a request.
    pub until_ms: UnixMs,
    /// To change their password the person has to say the old one.
    #[serde(default)]
    pub needs_old_password: bool,
}

/// `GET /v1/sessions`: where people are signed in. An administrator sees all, others see their own.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct OpenSession {
    /// For `DELETE /v1/sessions/{id}`, which ends it.
    pub id: String,
    pub person: String,
    /// IP address from which the person signed in.
    #[serde(default)]
    pub from: String,
    pub created_ms: UnixMs,
    /// Up to 15 minutes late.
    pub last_used_ms: UnixMs,
    pub until_ms: UnixMs,
    /// The session that asks.
    #[serde(default)]
    pub is_this: bool,
}

/// `GET /v1/session/ways`: how people can sign in here; open to everybody.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SignInWays {
    /// Somebody has a password.
    pub password: bool,
    /// Name of the OpenID Connect provider, if there is one: `/v1/session/openid` leads there.
    #[serde(default)]
    pub openid: Option<String>,
}

/// Body of `POST /v1/links`: a link with which a person signs in once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateLink {
    /// An unknown name becomes a new administrator if there is nobody yet.
    pub name: String,
    /// 1 minute to 7 days; an hour by default.
    #[serde(default = "an_hour")]
    pub seconds: u64,
}

fn an_hour() -> u64 {
    3600
}

/// Shown once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Link {
    pub name: String,
    /// `/#sign-in=...`: follows the address of any config server.
    pub path: String,
    pub until_ms: UnixMs,
}

impl std::fmt::Debug for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Link").field("name", &self.name).finish_non_exhaustive()
    }
}

/// `GET /v1/tokens`: what programs sign in with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ApiToken {
    pub id: String,
    /// What it is for.
    pub name: String,
    pub role: PersonRole,
    #[serde(default)]
    pub instances: Vec<String>,
    #[serde(default)]
    pub sees_data: bool,
    pub created_by: String,
    pub created_ms: UnixMs,
    pub until_ms: UnixMs,
}

/// Body of `POST /v1/tokens`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    pub name: String,
    pub role: PersonRole,
    #[serde(default)]
    pub instances: Vec<String>,
    #[serde(default)]
    pub sees_data: bool,
    /// 1 minute to 10 years.
    pub seconds: u64,
}

/// Answer to it: the token is shown once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenCreated {
    /// Goes into the header `authorization: Bearer ...`.
    pub token: String,
    #[serde(flatten)]
    pub status: ApiToken,
}

impl std::fmt::Debug for TokenCreated {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("TokenCreated").field(&self.status).finish()
    }
}

/// `GET`, `PUT /v1/openid`: the provider that people may sign in with. The client secret is never shown.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OpenId {
    /// What the button says.
    pub name: String,
    /// `https://...`, where `/.well-known/openid-configuration` is.
    pub issuer: String,
    pub client_id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub client_secret: String,
    /// The claim that names the person: `email` unless something else is said.
    #[serde(default)]
    pub claim: String,
    /// The role of people who sign in for the first time; none: only people who were added may.
    #[serde(default)]
    pub new_people: Option<PersonRole>,
}

impl std::fmt::Debug for OpenId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpenId")
            .field("issuer", &self.issuer)
            .field("client_id", &self.client_id)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_person_may_be_named_by_an_address_of_email() {
        for (name, good) in [
            ("alice", true),
            ("alice.b+test@example.com", true),
            ("", false),
            ("Alice", false),
            ("a/b", false),
            ("a b", false),
            ("..", false),
        ] {
            assert_eq!(is_person_name(name), good, "{name:?}");
        }
        assert!(!is_person_name(&"a".repeat(PERSON_NAME_BYTES_MAX + 1)));
    }

    #[test]
    fn secrets_do_not_come_into_logs() {
        let sign_in =
            SignIn { password: "s3cret".into(), link: "l1nk".into(), ..SignIn::default() };
        let change = ChangePerson { password: Some("s3cret".into()), ..ChangePerson::default() };
        let link = Link { name: "a".into(), path: "/#sign-in=l1nk".into(), until_ms: UnixMs(0) };
        let text = format!("{sign_in:?} {change:?} {link:?}");
        assert!(!text.contains("s3cret") && !text.contains("l1nk"), "{text}");
    }
}
