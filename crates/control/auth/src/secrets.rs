//! Random secrets of sessions, links and tokens: how they are made, stored and compared.

use api::{ApiError, ErrorCode};
use base::{hex, random};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

/// Random bytes in the public part of a token.
pub(crate) const TOKEN_ID_BYTES: usize = 4;

/// Random bytes as text.
pub(crate) fn random_secret<const BYTES: usize>() -> Result<String, ApiError> {
    random::token::<BYTES>()
        .map_err(|error| ApiError::new(ErrorCode::Internal, format!("no random numbers: {error}")))
}

/// The stored form of a random secret. Such a secret is too long to be guessed, so a fast hash is enough.
pub fn hash_of(secret: &str) -> String {
    hex::encode(&Sha256::digest(secret.as_bytes()))
}

/// Compares two secrets in a time that does not depend on where they differ.
pub fn is_same_secret(theirs: &[u8], ours: &[u8]) -> bool {
    theirs.ct_eq(ours).into()
}
