//! Users, sessions, tokens and the audit log as they are stored, and their commands.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use api::{AuditEntry, PersonRole};
use base::UnixMs;
use serde::{Deserialize, Serialize};

/// Text that belongs into no log.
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
    /// By the SHA-256 of what the cookie holds.
    pub sessions: BTreeMap<String, Session>,
    /// By the SHA-256 of their secret part.
    pub links: BTreeMap<String, SignInLink>,
    /// By the public part.
    pub tokens: BTreeMap<String, TokenState>,
    pub provider: Option<Provider>,
    /// Reading takes a sign-in, too.
    pub is_reading_closed: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PersonState {
    pub role: PersonRole,
    /// Its Argon2 hash, in the form of the PHC.
    pub password: Option<Hidden>,
    /// Empty: all.
    pub instances: Vec<String>,
    pub sees_data: bool,
    pub created: UnixMs,
    pub last_sign_in: Option<UnixMs>,
    /// Who the person is at the provider, once they have come from there. Names and addresses may be given to somebody else.
    pub subject: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Session {
    pub person: String,
    /// What each change has to name.
    pub csrf: Hidden,
    /// IP address from which the person signed in; empty: not known.
    pub from: String,
    /// It began with a link, so the person may choose a password without an old one.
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
    /// Empty: all.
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

/// What is to be another of a person; `None`: it stays.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PersonChange {
    pub role: Option<PersonRole>,
    pub password: Option<Hidden>,
    pub instances: Option<Vec<String>>,
    pub sees_data: Option<bool>,
}

/// By what it is known who signs in.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Proof {
    /// The password was right that has this hash.
    Password(Hidden),
    /// A link, by its hash. It is used up.
    Link(String),
    /// The provider says so. `role`: that of a person who is not known yet; `None`: nobody new is let in.
    OpenId { subject: String, role: Option<PersonRole> },
}

/// Raft identifies a variant by its position. Add new commands to [`Command`](crate::state::Command). Random values and hashes come with them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PeopleChange {
    /// Adds a person, or changes one. With another password all sessions of the person end except `keeps`: that of the person who
    /// asks for it, which must be open.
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

/// Entries that are kept here; older ones are on the disks of the config servers.
pub const AUDIT_COUNT_MAX: usize = 256;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AuditState {
    /// Newest last.
    pub entries: VecDeque<AuditEntry>,
    /// Numbers handed out so far.
    pub made: u64,
}
