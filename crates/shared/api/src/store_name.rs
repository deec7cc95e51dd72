//! The name of a store: its place, and the key that it is encrypted with.
//!
//! ```text
//!   s3://backups/pollux?encrypt-key-file=/etc/pollux.key&key-id=5f0c8a41d2e97b36
//! ```
//!
//! The key belongs to the name because one place with two keys is two stores. The key itself never leaves the hosts.

use std::fmt;

const KEY_FILE: &str = "?encrypt-key-file=";
const KEY_ID: &str = "&key-id=";

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreName<'a> {
    /// A directory or a bucket. Empty: `backups` in the directory of each host.
    pub place: &'a str,
    /// The path of the key on each host. `None`: the store is not encrypted.
    pub key_file: Option<&'a str>,
    /// A host whose file has another key refuses the store. `None`: any key will do.
    pub key_id: Option<&'a str>,
}

impl<'a> StoreName<'a> {
    pub fn parse(name: &'a str) -> StoreName<'a> {
        let Some((place, key)) = name.split_once(KEY_FILE) else {
            return StoreName { place: name, key_file: None, key_id: None };
        };
        let (file, key_id) =
            key.rsplit_once(KEY_ID).map_or((key, None), |(file, id)| (file, Some(id)));
        StoreName { place, key_file: Some(file), key_id }
    }
}

impl fmt::Display for StoreName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.key_file, self.key_id) {
            (None, _) => f.write_str(self.place),
            (Some(file), None) => write!(f, "{}{KEY_FILE}{file}", self.place),
            (Some(file), Some(id)) => write!(f, "{}{KEY_FILE}{file}{KEY_ID}{id}", self.place),
        }
    }
}
