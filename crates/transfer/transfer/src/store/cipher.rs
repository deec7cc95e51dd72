//! Authenticated encryption of the files of a store.
//!
//! ```text
//!   file    "POLLUXE1" | salt (32) | chunk | chunk | ... | last chunk
//!   chunk   AES-256-GCM of 64 KiB, then its tag (16). The last chunk is shorter, and may be empty
//!   key     HKDF-SHA256 of the user's key, with the salt and the name of the file
//!   nonce   number of the chunk (8, little-endian) | 0 0 0 | 1 for the last chunk, else 0
//! ```
//!
//! Invariants
//! - Each file has a key of its own, so no nonce is used twice with one key.
//! - A reader returns only bytes that it has authenticated. A file that was changed, cut or renamed ends in an error.

use std::fmt;
use std::io::{self, Read, Write};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

const MAGIC: &[u8; 8] = b"POLLUXE1";
const SALT_BYTES: usize = 32;
const HEAD_BYTES: usize = MAGIC.len() + SALT_BYTES;
const CHUNK_BYTES: usize = 64 << 10;
const TAG_BYTES: usize = 16;
/// A shorter key is a password that somebody could guess.
const KEY_BYTES_MIN: usize = 32;
const KEY_FILE_BYTES_MAX: u64 = 4096;
const ID_BYTES: usize = 8;

/// The user's key. Its `Debug` shows only its ID.
#[derive(Clone)]
pub(super) struct Key(Vec<u8>);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Key").field(&self.id()).finish()
    }
}

impl Key {
    /// The key in a file. The error is for the user.
    pub(super) fn read(file: &str) -> Result<Key, String> {
        let about = std::fs::metadata(file).map_err(|error| error.to_string())?;
        if !about.is_file() || about.len() > KEY_FILE_BYTES_MAX {
            return Err(format!(
                "a key is in a regular file of at most {KEY_FILE_BYTES_MAX} bytes"
            ));
        }
        let bytes = std::fs::read(file).map_err(|error| error.to_string())?;
        // A key that is text stays the same whichever editor saves it. Random bytes that happen to be UTF-16 are no text.
        let decoded = base::text_file::decode(&bytes).ok();
        let text = decoded.as_deref().and_then(|decoded| str::from_utf8(decoded).ok());
        let text = text.filter(|text| text.is_ascii() || str::from_utf8(&bytes).is_ok());
        let key = text.map_or(&bytes[..], |text| text.trim().as_bytes());
        if key.len() < KEY_BYTES_MIN {
            return Err(format!(
                "a key has at least {KEY_BYTES_MIN} bytes: make one with `openssl rand -hex 32`"
            ));
        }
        Ok(Key(key.to_vec()))
    }

    /// Tells keys apart, and may be shown.
    pub(super) fn id(&self) -> String {
        base::hex::encode(&self.derive(MAGIC, &[b"id"])[..ID_BYTES])
    }

    fn derive(&self, salt: &[u8], purpose: &[&[u8]]) -> [u8; 32] {
        let (secret, mut derived) = (Salt::new(HKDF_SHA256, salt).extract(&self.0), [0; 32]);
        let filled = secret.expand(purpose, HKDF_SHA256).and_then(|key| key.fill(&mut derived));
        filled.expect("SHA-256 gives 32 bytes");
        derived
    }

    fn of_file(&self, name: &str, salt: &[u8]) -> Chunks {
        let key = UnboundKey::new(&AES_256_GCM, &self.derive(salt, &[b"file ", name.as_bytes()]));
        Chunks { key: LessSafeKey::new(key.expect("AES-256 takes 32 bytes")), next: 0 }
    }
}

/// The size of the content of an encrypted file of this size.
pub(super) fn plain_bytes(stored_bytes: u64) -> u64 {
    let body = stored_bytes.saturating_sub(HEAD_BYTES as u64);
    let chunks = body / (CHUNK_BYTES + TAG_BYTES) as u64 + 1;
    body.saturating_sub(chunks * TAG_BYTES as u64)
}

/// The key of one file, and the number of its next chunk.
#[derive(Debug)]
struct Chunks {
    key: LessSafeKey,
    next: u64,
}

impl Chunks {
    fn next_nonce(&mut self, is_last: bool) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[..8].copy_from_slice(&self.next.to_le_bytes());
        nonce[NONCE_LEN - 1] = u8::from(is_last);
        self.next += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}

/// Encrypts one file.
#[derive(Debug)]
pub(super) struct Encryptor {
    chunks: Chunks,
    /// Less than a chunk.
    pending: Vec<u8>,
}

impl Encryptor {
    /// Writes the head of the file.
    pub(super) fn begin(key: &Key, name: &str, out: &mut dyn Write) -> io::Result<Encryptor> {
        let salt = base::random::bytes::<SALT_BYTES>()?;
        out.write_all(&[&MAGIC[..], &salt].concat())?;
        Ok(Encryptor { chunks: key.of_file(name, &salt), pending: Vec::new() })
    }

    /// As [`Write::write`].
    pub(super) fn write(&mut self, bytes: &[u8], out: &mut dyn Write) -> io::Result<usize> {
        let count = bytes.len().min(CHUNK_BYTES - self.pending.len());
        self.pending.extend_from_slice(&bytes[..count]);
        if self.pending.len() == CHUNK_BYTES {
            self.write_chunk(false, out)?;
        }
        Ok(count)
    }

    pub(super) fn finish(mut self, out: &mut dyn Write) -> io::Result<()> {
        self.write_chunk(true, out)
    }

    fn write_chunk(&mut self, is_last: bool, out: &mut dyn Write) -> io::Result<()> {
        let nonce = self.chunks.next_nonce(is_last);
        let key = &self.chunks.key;
        let sealed = key.seal_in_place_append_tag(nonce, Aad::empty(), &mut self.pending);
        sealed.expect("a chunk is far shorter than GCM allows");
        let written = out.write_all(&self.pending);
        self.pending.clear();
        written
    }
}

/// Reads the content of an encrypted file.
pub(super) struct Decryptor<R> {
    from: R,
    key: Key,
    name: String,
    /// `None`: the head was not read yet.
    chunks: Option<Chunks>,
    /// The content of the current chunk.
    plain: io::Cursor<Vec<u8>>,
    is_at_end: bool,
}

impl<R: Read> Decryptor<R> {
    pub(super) fn new(key: &Key, name: &str, from: R) -> Decryptor<R> {
        let (key, name, plain) = (key.clone(), name.to_owned(), io::Cursor::default());
        Decryptor { from, key, name, chunks: None, plain, is_at_end: false }
    }

    /// Fewer bytes only at the end of the file.
    fn read_up_to(&mut self, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(count);
        self.from.by_ref().take(count as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn read_chunk(&mut self) -> io::Result<()> {
        let damaged = || {
            let why = "it cannot be decrypted: it was changed, or is cut off";
            io::Error::new(io::ErrorKind::InvalidData, why)
        };
        if self.chunks.is_none() {
            let head = self.read_up_to(HEAD_BYTES)?;
            let salt = head.strip_prefix(MAGIC).filter(|salt| salt.len() == SALT_BYTES);
            self.chunks = Some(self.key.of_file(&self.name, salt.ok_or_else(damaged)?));
        }
        let mut chunk = self.read_up_to(CHUNK_BYTES + TAG_BYTES)?;
        let is_last = chunk.len() < CHUNK_BYTES + TAG_BYTES;
        let chunks = self.chunks.as_mut().expect("the head was read");
        let nonce = chunks.next_nonce(is_last);
        let Ok(plain) = chunks.key.open_in_place(nonce, Aad::empty(), &mut chunk) else {
            // No later chunk fits this number, so a caller that reads on gets no bytes.
            chunks.next -= 1;
            return Err(damaged());
        };
        let count = plain.len();
        chunk.truncate(count);
        (self.plain, self.is_at_end) = (io::Cursor::new(chunk), is_last);
        Ok(())
    }
}

impl<R: Read> Read for Decryptor<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.plain.position() == self.plain.get_ref().len() as u64 && !self.is_at_end {
            self.read_chunk()?;
        }
        self.plain.read(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encrypted(key: &Key, name: &str, mut plain: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        let mut encryptor = Encryptor::begin(key, name, &mut out).unwrap();
        while !plain.is_empty() {
            plain = &plain[encryptor.write(plain, &mut out).unwrap()..];
        }
        encryptor.finish(&mut out).unwrap();
        out
    }

    fn decrypted(key: &Key, name: &str, file: &[u8]) -> io::Result<Vec<u8>> {
        let mut plain = Vec::new();
        Decryptor::new(key, name, file).read_to_end(&mut plain).map(|_| plain)
    }

    #[test]
    fn files_of_all_sizes_come_back() {
        let key = Key(vec![7; 32]);
        for bytes in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES] {
            let plain: Vec<u8> = (0..bytes).map(|at| (at % 251) as u8).collect();
            let file = encrypted(&key, "a", &plain);
            assert!(decrypted(&key, "a", &file).unwrap() == plain, "{bytes}");
            assert_eq!(plain_bytes(file.len() as u64), bytes as u64);
            assert!(encrypted(&key, "a", &plain)[HEAD_BYTES..] != file[HEAD_BYTES..]);
        }
    }

    #[test]
    fn every_change_is_found() {
        let (key, chunk) = (Key(vec![7; 32]), CHUNK_BYTES + TAG_BYTES);
        let file = encrypted(&key, "a", &vec![1; 2 * CHUNK_BYTES + 5]);
        assert!(decrypted(&key, "b", &file).is_err(), "renamed");
        assert!(decrypted(&Key(vec![8; 32]), "a", &file).is_err(), "another key");
        for at in [0, HEAD_BYTES - 1, HEAD_BYTES, HEAD_BYTES + chunk, file.len() - 1] {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(decrypted(&key, "a", &changed).is_err(), "changed at {at}");
            assert!(decrypted(&key, "a", &file[..at]).is_err(), "cut at {at}");
        }
        let mut swapped = file.clone();
        swapped[HEAD_BYTES..HEAD_BYTES + 2 * chunk].rotate_left(chunk);
        assert!(decrypted(&key, "a", &swapped).is_err());
        assert!(decrypted(&key, "a", &[&file[..], b"more"].concat()).is_err());
    }

    /// The file and the ID were computed with Python's `cryptography` from the description in this module.
    #[test]
    fn the_format_stays_readable() {
        let key = Key(vec![b'k'; 32]);
        let chunk = base::hex::decode("803052ba169746630819d2032c117d1df44c0b09ea35").unwrap();
        let file = [&MAGIC[..], &[b's'; SALT_BYTES], &chunk].concat();
        assert_eq!(decrypted(&key, "a/b.json", &file).unwrap(), b"backup");
        assert_eq!(key.id(), "340a1468639d9301");
    }

    #[test]
    fn an_editor_does_not_change_a_key() {
        let dir = tempfile::tempdir().unwrap();
        let id = |text: &str| {
            let file = dir.path().join("key");
            std::fs::write(&file, text).unwrap();
            Key::read(file.to_str().unwrap()).map(|key| key.id())
        };
        let key = "0123456789abcdef".repeat(4);
        assert_eq!(id(&format!("\u{feff}{key}\r\n")).unwrap(), id(&key).unwrap());
        let utf_16: String = key.chars().flat_map(|letter| [letter, '\0']).collect();
        assert_eq!(id(&utf_16).unwrap(), id(&key).unwrap());
        assert!(id("hunter2\n").unwrap_err().contains("openssl rand"));
        assert!(Key::read(dir.path().to_str().unwrap()).unwrap_err().contains("regular file"));
    }
}
