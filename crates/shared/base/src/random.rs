//! Random numbers of the operating system, for secrets, identities and seeds.
//!
//! Whatever else wants randomness takes a seeded generator, so that tests can repeat it.

use std::io;

use rustix::rand::{GetRandomFlags, getrandom};

use crate::hex;

/// Bytes that nobody can guess.
pub fn bytes<const COUNT: usize>() -> io::Result<[u8; COUNT]> {
    let mut bytes = [0_u8; COUNT];
    let mut filled = 0;
    // The kernel may give fewer than it was asked for: getrandom(2).
    while filled < COUNT {
        filled += getrandom(&mut bytes[filled..], GetRandomFlags::empty())?;
    }
    Ok(bytes)
}

/// So many random bytes as text: two hexadecimal digits for each.
pub fn token<const BYTES: usize>() -> io::Result<String> {
    Ok(hex::encode(&bytes::<BYTES>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_are_equal() {
        let (one, other) = (token::<16>().unwrap(), token::<16>().unwrap());
        assert_eq!((one.len(), other.len()), (32, 32));
        assert_ne!(one, other);
        assert!(bytes::<1000>().unwrap()[900..].iter().any(|byte| *byte != 0));
    }
}
