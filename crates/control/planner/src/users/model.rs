//! Users, sessions, tokens and the audit log as they are stored, and their commands.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use api::{AuditEntry, PersonRole};
use base::UnixMs;
use serde::{Deserialize, Serialize};

/// A secret that must not appear in a log.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Hidden(pub String);

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PeopleState {
    /// By name.
    pub people: BTreeMap<String, PersonState>,
    /// By the SHA-256 of the cookie's value.
    pub sessions: BTreeMap<String, Session>,
    /// By the SHA-256 of the link's secret part.
    pub links: BTreeMap<String, SignInLink>,
    /// By the token's public part.
    pub tokens: BTreeMap<String, TokenState>,
    pub provider: Option<Provider>,
    /// Reading requires a sign-in, too.
    pub is_reading_closed: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PersonState {
    pub role: PersonRole,
    /// The Argon2 hash of the password, as a PHC string.
    pub password: Option<Hidden>,
    /// The instances that the user may access; empty: all.
    pub instances: Vec<String>,
    pub sees_data: bool,
    pub created: UnixMs,
    pub last_sign_in: Option<UnixMs>,
    /// The user's ID at the provider, after a first sign-in there. The provider may reassign names and addresses, but not IDs.
    pub subject: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Session {
    pub person: String,
    /// The CSRF token that each changing request must carry.
    pub csrf: Hidden,
    /// The IP address from which the user signed in; empty: not known.
    pub from: String,
    /// The session began with a link, so the user may choose a password without the old password.
    pub is_by_link: bool,
    pub created: UnixMs,
    pub used: UnixMs,
    pub until: UnixMs,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SignInLink {
    pub person: String,
    pub until: UnixMs,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TokenState {
    pub name: String,
    /// SHA-256 of the secret part.
    pub hash: String,
    pub role: PersonRole,
    /// The instances that the token may access; empty: all.
    pub instances: Vec<String>,
    pub sees_data: bool,
    pub created_by: String,
    pub created: UnixMs,
    pub until: UnixMs,
}

/// See [`OpenId`](api::OpenId).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Provider {
    pub name: String,
    pub issuer: String,
    pub client_id: String,
    pub client_secret: Hidden,
    pub claim: String,
    pub new_people: Option<PersonRole>,
}

/// A change of a user. `None` keeps the current value.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PersonChange {
    pub role: Option<PersonRole>,
    pub password: Option<Hidden>,
    pub instances: Option<Vec<String>>,
    pub sees_data: Option<bool>,
}

/// The evidence for a sign-in.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Proof {
    /// The user gave the password with this hash.
    Password(Hidden),
    /// The hash of a sign-in link. The sign-in uses the link up.
    Link(String),
    /// The provider vouches for the user. `role`: the role of an unknown user; `None`: unknown users are refused.
    OpenId { subject: String, role: Option<PersonRole> },
    /// The hash of an open session of the same user, who has approved this sign-in. The new session ends no later than that session.
    Session(String),
}

/// Raft identifies a variant by its position. Add new commands to `Command`. The proposer supplies random values and hashes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PeopleChange {
    /// Adds or changes a user. A new password ends all sessions of the user except `keeps`: the session that
    /// sends the request, which must be open.
    Set {
        name: String,
        change: PersonChange,
        keeps: Option<String>,
    },
    Remove {
        name: String,
    },
    SignIn {
        session: String,
        person: String,
        csrf: Hidden,
        from: String,
        proof: Proof,
    },
    /// The session is in use.
    UseSession {
        session: String,
    },
    EndSession {
        session: String,
    },
    AddLink {
        hash: String,
        link: SignInLink,
    },
    AddToken {
        id: String,
        token: TokenState,
    },
    RemoveToken {
        id: String,
    },
    SetProvider {
        provider: Option<Provider>,
    },
    OpenReading {
        is_open: bool,
    },
}

/// The most entries that the state keeps. Older entries are on the disks of the config servers.
pub const AUDIT_COUNT_MAX: usize = 256;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AuditState {
    /// Newest last.
    pub entries: VecDeque<AuditEntry>,
    /// How many entries have been numbered so far.
    pub made: u64,
}
