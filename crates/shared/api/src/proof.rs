//! Shows that the sender of a text knows the cluster's secret, on a link without TLS.

use sha2::{Digest as _, Sha256};

/// HMAC-SHA-256 (RFC 2104) in hexadecimal, with the hash of the secret as the key.
pub fn prove(secret: &str, text: &str) -> String {
    let key = Sha256::digest(secret.as_bytes());
    let pad = |byte: u8| {
        let mut block = [byte; 64];
        block.iter_mut().zip(key.iter()).for_each(|(pad, key)| *pad ^= key);
        block
    };
    let inner = Sha256::new().chain_update(pad(0x36)).chain_update(text).finalize();
    let outer = Sha256::new().chain_update(pad(0x5c)).chain_update(inner).finalize();
    base::hex::encode(&outer)
}

/// Compares in constant time.
pub fn is_proven(secret: &str, text: &str, proof: &str) -> bool {
    let expected = prove(secret, text);
    let differences = expected.bytes().zip(proof.bytes()).fold(0, |all, (a, b)| all | (a ^ b));
    expected.len() == proof.len() && std::hint::black_box(differences) == 0
}
