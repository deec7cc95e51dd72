//! A user who is signed in to the console lets the command line sign in under the same name.
//!
//! ```text
//!   command line: makes a secret, shows its code --user--> console: approve(code)
//!   command line: sign in with the secret, until the code is approved
//! ```
//!
//! Only the leader remembers approvals. Anonymous callers add nothing to that memory.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use api::{ApiError, Approval, ErrorCode, approval_code};
use planner::users::model::Proof;

use crate::actor::{Actor, forbidden};
use crate::service::Auth;

/// The command line asks each second.
const LIFE: Duration = Duration::from_secs(60);
const CODE_DIGITS: usize = 16;

#[derive(Debug)]
struct Approved {
    /// Without hyphens.
    code: String,
    person: String,
    at: Instant,
}

/// By the hash of the approving session: its newest approval.
#[derive(Debug, Default)]
pub(crate) struct Approvals(Mutex<BTreeMap<String, Approved>>);

impl Approvals {
    fn open(&self) -> MutexGuard<'_, BTreeMap<String, Approved>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, approved| approved.at.elapsed() < LIFE);
        all
    }

    /// Uses up the approval of this secret. Returns the user and the proof.
    pub(crate) fn take(&self, secret: &str) -> Result<(String, Proof), ApiError> {
        let code = digits(&approval_code(secret));
        let found = self.open().extract_if(.., |_, approved| approved.code == code).next();
        let (session, approved) = found.ok_or_else(|| {
            ApiError::new(ErrorCode::NotFound, "nobody has approved this code yet")
        })?;
        Ok((approved.person, Proof::Session(session)))
    }
}

fn digits(code: &str) -> String {
    code.replace(|it: char| it == '-' || it.is_whitespace(), "").to_ascii_uppercase()
}

pub fn approve(auth: &Auth, actor: &Actor, approval: &Approval) -> Result<(), ApiError> {
    let (session, person) = actor.session.clone().zip(actor.user()).ok_or_else(|| {
        forbidden("only a user who is signed in can approve a sign-in".to_owned())
    })?;
    let code = digits(&approval.code);
    if code.len() != CODE_DIGITS || !code.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(ApiError::new(
            ErrorCode::Invalid,
            "this is not a code of `pollux login --browser`",
        )
        .hint("a code has four groups of four digits and letters"));
    }
    auth.server.leader_state()?;
    let approved = Approved { code, person: person.to_owned(), at: Instant::now() };
    auth.approvals.open().insert(session, approved);
    Ok(())
}
