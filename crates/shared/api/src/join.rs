//! How a host becomes part of a cluster: `POST /v1/join` takes a token and gives what its processes need to be known.
//!
//! ```text
//!   person --CreateInvite--> config server --Token--> person --> new host --JoinRequest--> config server
//!                                                                new host <--JoinAnswer---
//! ```
//!
//! A token is shown once. The cluster keeps only a hash of its secret part.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use base::{ClusterId, UnixMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use trust::PIN_DIGITS;

use crate::Trust;

/// Digits of a token's public part.
const ID_DIGITS: usize = 8;
/// Digits of its secret part: 128 bits.
const SECRET_DIGITS: usize = 32;
/// Longest name of a host, a zone or a region.
pub const NAME_BYTES_MAX: usize = 64;

/// An invitation in the form in which people carry it from one host to another: `<id>.<secret>.<authority>`, lower-case
/// hexadecimal. The last part is missing where links are plain.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct Token {
    /// Names the invitation; not secret.
    pub id: String,
    pub secret: String,
    /// The first digits of the fingerprint of the cluster's authority: the new host says the secret to nobody else.
    pub authority: Option<String>,
}

/// Text that is no token.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "a token is written as `pollux host invite` prints it: {ID_DIGITS}, {SECRET_DIGITS} and {PIN_DIGITS} digits, points between them"
)]
pub struct NoToken;

impl Token {
    /// Makes a token of random bytes.
    pub fn of(random: [u8; 20]) -> Token {
        let digits = base::hex::encode(&random);
        let (id, secret) = digits.split_at(ID_DIGITS);
        Token { id: id.to_owned(), secret: secret.to_owned(), authority: None }
    }
}

impl FromStr for Token {
    type Err = NoToken;

    fn from_str(text: &str) -> Result<Token, NoToken> {
        let (id, rest) = text.trim().split_once('.').ok_or(NoToken)?;
        let (secret, authority) = match rest.split_once('.') {
            Some((secret, authority)) => (secret, Some(authority)),
            None => (rest, None),
        };
        let is_hex = |part: &str, digits: usize| {
            part.len() == digits && part.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
        };
        let is_good = is_hex(id, ID_DIGITS) && is_hex(secret, SECRET_DIGITS);
        match is_good && authority.is_none_or(|pin| is_hex(pin, PIN_DIGITS)) {
            true => Ok(Token {
                id: id.to_owned(),
                secret: secret.to_owned(),
                authority: authority.map(str::to_owned),
            }),
            false => Err(NoToken),
        }
    }
}

impl TryFrom<String> for Token {
    type Error = NoToken;

    fn try_from(text: String) -> Result<Token, NoToken> {
        text.parse()
    }
}

impl From<Token> for String {
    fn from(token: Token) -> String {
        token.to_string()
    }
}

impl std::fmt::Display for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.id, self.secret)?;
        self.authority.iter().try_for_each(|pin| write!(f, ".{pin}"))
    }
}

/// The secret part belongs into no log.
impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Token({})", self.id)
    }
}

/// Where a host stands. Nodes of a shard are kept apart by it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Place {
    /// What fails together: a rack, a building, an availability zone. Empty: not known.
    #[serde(default)]
    pub zone: String,
    /// Far from others: writes to another region take long. Empty: not known.
    #[serde(default)]
    pub region: String,
    /// Address of the host at which others reach its nodes, and at which clients find the masters that are there.
    #[serde(default)]
    pub address: Option<IpAddr>,
    /// Port there at which its agent hears of new config servers, should it find none of the old ones.
    #[serde(default)]
    pub port: Option<u16>,
}

/// Body of `POST /v1/join`: what a new host asks, with a token in place of the secret. Refused with 401 if the token is not known, or too late, and
/// with 409 if the name of the host is taken.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct JoinRequest {
    pub token: Token,
    /// The host whose agent asks; `None`: what asks is no agent, and only wants to be known to the cluster.
    #[serde(default)]
    pub host: Option<JoiningHost>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct JoiningHost {
    /// Unique in the cluster, for ever: 1..=64 of `[a-z0-9.-]`.
    pub name: String,
    #[serde(default)]
    pub place: Place,
}

/// Answer of `POST /v1/join`: what the processes of the new host need.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinAnswer {
    pub cluster: ClusterId,
    /// Known to the processes of the cluster only.
    pub secret: String,
    /// `ip:port` of the config servers.
    pub config_servers: Vec<String>,
    /// What the Sentinel ports of the cluster ask for.
    #[serde(default)]
    pub sentinel_password: Option<String>,
    /// Certificates of the authorities that the new host is to believe (PEM); none where links are plain.
    #[serde(default)]
    pub authorities: Vec<String>,
}

impl std::fmt::Debug for JoinAnswer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinAnswer")
            .field("cluster", &self.cluster)
            .field("config_servers", &self.config_servers)
            .finish_non_exhaustive()
    }
}

/// Body of `POST /v1/servers`: another config server takes part, one that has never voted. It gets a new number with each request; a server
/// that had this address before is taken out of the group, unless it is alive.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddServer {
    /// `ip:port` of its REST and Raft.
    pub address: String,
    /// Its Sentinel port.
    #[serde(default)]
    pub sentinel: Option<SocketAddr>,
}

/// Answer of `POST /v1/servers` (201). The server follows from now on; it gets a vote when that makes their number odd.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServerAdded {
    /// Its number.
    pub server: u64,
    /// The authorities with their keys, by which it vouches for itself from its first start on; all config servers have them.
    #[serde(default)]
    #[schemars(with = "serde_json::Value")]
    pub trust: Trust,
    /// Identity of the group; `None`: the leader is of a version that has none.
    #[serde(default)]
    pub group: Option<u64>,
}

/// Body of `POST /v1/invites`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateInvite {
    /// The token is good for so long: 1 s to 30 days; default one hour.
    #[serde(default = "an_hour")]
    pub seconds: u64,
    /// How many hosts and config servers may join with it: 1 to 1024; default [`INVITE_HOSTS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hosts: Option<u32>,
}

/// Hosts that a token lets in unless something else is said.
pub const INVITE_HOSTS: u32 = 10;

/// Longest life of a token, s.
pub const INVITE_SECONDS_MAX: u64 = 30 * 86_400;

fn an_hour() -> u64 {
    3600
}

impl Default for CreateInvite {
    fn default() -> CreateInvite {
        CreateInvite { seconds: an_hour(), hosts: None }
    }
}

/// Answer of `POST /v1/invites` (201). The token is told here and nowhere else.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Invited {
    pub token: Token,
    /// Hosts may join with it until then.
    pub expires_at_ms: UnixMs,
    /// How many of them; `None`: any number, as config servers of an older version take part.
    #[serde(default)]
    pub hosts: Option<u32>,
    /// `ip:port` of the config servers; each of them may be named to `--join`.
    pub config_servers: Vec<String>,
}

/// An element of `GET /v1/invites`: a token that was given out, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InviteStatus {
    /// The part of the token before the first point.
    pub id: String,
    pub expires_at_ms: UnixMs,
    /// How many may join with it; `None`: any number.
    #[serde(default)]
    pub hosts: Option<u32>,
    /// Those that have.
    #[serde(default)]
    pub joined: Vec<String>,
}

/// Header in which agents, and processes that join, name the identity of their machine.
pub const MACHINE_HEADER: &str = "x-pollux-machine";

/// Whether `name` may name a host, a zone or a region: 1..=64 of `[a-z0-9.-]`.
pub fn is_name(name: &str) -> bool {
    let legal = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'.' | b'-');
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(legal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_it_is_written_and_does_not_tell_its_secret() {
        let token = Token::of([0xa7; 20]);
        assert_eq!(token.to_string(), format!("a7a7a7a7.{}", "a7".repeat(16)));
        assert_eq!(format!(" {token}\n").parse(), Ok(token.clone()));
        assert_eq!(format!("{token:?}"), "Token(a7a7a7a7)");
        let pinned = Token { authority: Some("b7".repeat(PIN_DIGITS / 2)), ..token.clone() };
        assert_eq!(pinned.to_string().parse(), Ok(pinned.clone()));
        assert!(pinned.to_string()[..70].parse::<Token>().is_err());
        let text = token.to_string();
        for wrong in ["", ".", &text[1..], &text[..40], &text.to_uppercase(), "a7a7a7a7"] {
            assert_eq!(wrong.parse::<Token>(), Err(NoToken), "{wrong}");
        }
    }

    #[test]
    fn names_are_plain() {
        for (name, good) in
            [("a", true), ("db-1.zone2", true), ("", false), ("A", false), ("a b", false)]
        {
            assert_eq!(is_name(name), good, "{name:?}");
        }
        assert!(!is_name(&"a".repeat(65)));
    }
}
