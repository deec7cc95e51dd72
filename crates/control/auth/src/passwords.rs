//! Passwords are stored as Argon2 hashes. One hash takes 19 MiB and about 20 ms of CPU time, so few are computed at
//! once.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::{ApiError, ErrorCode};
use argon2::{Argon2, PasswordHasher as _, PasswordVerifier as _};
use base::random;
use planner::users::model::Hidden;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::attempts::too_often;

const AT_ONCE: usize = 2;
/// The longest wait for a permit to compute a hash.
const WAIT: Duration = Duration::from_secs(5);
const SALT_BYTES: usize = 16;
/// Length of a password.
const PASSWORD_BYTES_MIN: usize = 8;
const PASSWORD_BYTES_MAX: usize = 1024;

#[derive(Debug)]
pub(crate) struct Passwords {
    permits: Arc<Semaphore>,
}

impl Default for Passwords {
    fn default() -> Passwords {
        Passwords { permits: Arc::new(Semaphore::new(AT_ONCE)) }
    }
}

impl Passwords {
    /// Checks the length of a new password, and returns the hash to store.
    pub(crate) async fn hash(&self, password: String) -> Result<Hidden, ApiError> {
        if !(PASSWORD_BYTES_MIN..=PASSWORD_BYTES_MAX).contains(&password.len()) {
            let text = format!(
                "a password has {PASSWORD_BYTES_MIN} characters at least, and {PASSWORD_BYTES_MAX} at most"
            );
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        let hash = self.work(move || hash(password.as_bytes())).await?;
        hash.map(Hidden).map_err(|why| ApiError::new(ErrorCode::Internal, why))
    }

    /// Whether `password` matches `hash`. Without a hash the result is `false`, and takes just as long.
    pub(crate) async fn is_right(
        &self,
        password: String,
        hash: Option<Hidden>,
    ) -> Result<bool, ApiError> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Ok(false);
        }
        self.work(move || {
            let stored = match &hash {
                Some(hash) => hash.0.as_str(),
                None => dummy_hash(),
            };
            let is_same = Argon2::default().verify_password(password.as_bytes(), stored).is_ok();
            is_same && hash.is_some()
        })
        .await
    }

    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let Ok(Ok(permit)) = timeout(WAIT, Arc::clone(&self.permits).acquire_owned()).await else {
            let text = "too many users sign in at this moment";
            return Err(too_often(text, Duration::from_secs(1)));
        };
        let done = spawn_blocking(move || {
            let done = work();
            drop(permit);
            done
        });
        done.await.map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))
    }
}

fn hash(password: &[u8]) -> Result<String, String> {
    let salt = random::bytes::<SALT_BYTES>().map_err(|error| error.to_string())?;
    let hash = Argon2::default().hash_password_with_salt(password, &salt);
    hash.map(|hash| hash.to_string()).map_err(|error| error.to_string())
}

/// A hash to check for users who have no password or do not exist, so that timing does not reveal which users exist.
fn dummy_hash() -> &'static str {
    static HASH: OnceLock<String> = OnceLock::new();
    HASH.get_or_init(|| hash(b"nobody has this password").unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_password_itself_is_right() {
        let passwords = Passwords::default();
        let stored = passwords.hash("correct horse".into()).await.expect("long enough");
        assert!(stored.0.starts_with("$argon2id$"), "{}", stored.0);
        let is_right = async |password: &str, hash: Option<&Hidden>| {
            passwords.is_right(password.into(), hash.cloned()).await.expect("a place")
        };
        assert!(is_right("correct horse", Some(&stored)).await);
        assert!(!is_right("correct horsf", Some(&stored)).await);
        assert!(!is_right("", Some(&stored)).await);
        assert!(!is_right("nobody has this password", None).await);
        let refused = passwords.hash("short".into()).await.expect_err("too short");
        assert_eq!(refused.code, ErrorCode::Invalid);
    }
}
