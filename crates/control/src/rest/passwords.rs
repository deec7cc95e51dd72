//! Passwords are kept as Argon2 hashes. Making one takes 19 MiB and some 20 ms of a processor, so few are made at a time.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::{ApiError, ErrorCode};
use argon2::{Argon2, PasswordHasher as _, PasswordVerifier as _};
use base::random;
use cluster::users::model::Hidden;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::failure::too_often;

const AT_ONCE: usize = 2;
/// Longest wait for a place among them.
const WAIT: Duration = Duration::from_secs(5);
const SALT_BYTES: usize = 16;
/// Length of a password.
pub(super) const PASSWORD_BYTES_MIN: usize = 8;
pub(super) const PASSWORD_BYTES_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct Passwords {
    room: Arc<Semaphore>,
}

impl Default for Passwords {
    fn default() -> Passwords {
        Passwords { room: Arc::new(Semaphore::new(AT_ONCE)) }
    }
}

impl Passwords {
    /// What is kept of a new password.
    pub(super) async fn hash(&self, password: String) -> Result<Hidden, ApiError> {
        if !(PASSWORD_BYTES_MIN..=PASSWORD_BYTES_MAX).contains(&password.len()) {
            let text = format!(
                "a password has {PASSWORD_BYTES_MIN} characters at least, and {PASSWORD_BYTES_MAX} at most"
            );
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        let hash = self.work(move || hash(password.as_bytes())).await?;
        hash.map(Hidden).map_err(|why| ApiError::new(ErrorCode::Internal, why))
    }

    /// Whether it is the password that `hash` was made of. Where there is no hash it is not, and that takes as long.
    pub(super) async fn is_right(
        &self,
        password: String,
        hash: Option<Hidden>,
    ) -> Result<bool, ApiError> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Ok(false);
        }
        self.work(move || {
            let kept = match &hash {
                Some(hash) => hash.0.as_str(),
                None => stand_in(),
            };
            let is_same = Argon2::default().verify_password(password.as_bytes(), kept).is_ok();
            is_same && hash.is_some()
        })
        .await
    }

    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let Ok(Ok(place)) = timeout(WAIT, Arc::clone(&self.room).acquire_owned()).await else {
            let text = "too many people sign in at this moment";
            return Err(too_often(text, Duration::from_secs(1)));
        };
        let done = spawn_blocking(move || {
            let done = work();
            drop(place);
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

/// A hash for people who have none, or do not exist: nobody learns from the time that an answer takes who does.
fn stand_in() -> &'static str {
    static HASH: OnceLock<String> = OnceLock::new();
    HASH.get_or_init(|| hash(b"nobody has this password").unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_password_itself_is_right() {
        let passwords = Passwords::default();
        let kept = passwords.hash("correct horse".into()).await.expect("long enough");
        assert!(kept.0.starts_with("$argon2id$"), "{}", kept.0);
        let is_right = async |password: &str, hash: Option<&Hidden>| {
            passwords.is_right(password.into(), hash.cloned()).await.expect("a place")
        };
        assert!(is_right("correct horse", Some(&kept)).await);
        assert!(!is_right("correct horsf", Some(&kept)).await);
        assert!(!is_right("", Some(&kept)).await);
        assert!(!is_right("nobody has this password", None).await);
        let refused = passwords.hash("short".into()).await.expect_err("too short");
        assert_eq!(refused.code, ErrorCode::Invalid);
    }
}
