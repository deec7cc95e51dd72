//! Keeps the secrets of an instance out of its store, which others may be able to read.

use api::Description;
use protocol::parameters::is_secret;
use sha2::{Digest as _, Sha256};

/// The description as a store may have it. `requirepass` becomes the hash of the default user's password, so it still works after a restore.
pub(super) fn without_secrets(mut instance: Description) -> Description {
    // 0.1.0 kept names as they were written.
    let mut take = |name: &str| {
        let found = instance.params.extract_if(.., |other, _| other.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value).last().filter(|value| !value.is_empty())
    };
    let password = take("requirepass");
    for prefix in ["tls", "tls-client"] {
        // Without its password a key cannot be read, and a certificate is of no use without its key.
        if take(&format!("{prefix}-key-file-pass")).is_some() {
            take(&format!("{prefix}-key-file"));
            take(&format!("{prefix}-cert-file"));
        }
    }
    instance.params.retain(|name, _| !is_secret(name.as_bytes()));
    // The users of an aclfile, also the default one, come from that file.
    if let Some(password) = password.filter(|_| !instance.params.contains_key("aclfile")) {
        let hash = base::hex::encode(&Sha256::digest(password));
        let rules = format!("on sanitize-payload #{hash} ~* &* +@all");
        instance.users.entry("default".to_owned()).or_insert(rules);
    }
    instance
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn stored(params: &Value, users: &Value) -> (Value, Value) {
        let instance = json!({
            "name": "shop", "timeline": "shard-0", "edition": "single", "durability": "async", "replicas": 0,
            "params": params, "users": users, "hash_seed": 1, "shards": ["shard-0"],
        });
        let instance = without_secrets(serde_json::from_value(instance).expect("a description"));
        (json!(instance.params), json!(instance.users))
    }

    #[test]
    fn a_store_gets_no_secret() {
        let params = json!({
            "RequirePass": "abc", "masterauth": "s", "masteruser": "s", "hz": "5", "tls-key-file-pass": "s",
            "tls-key-file": "/key", "tls-cert-file": "/cert", "tls-client-key-file": "/plain",
        });
        let hash = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        let users = json!({"default": format!("on sanitize-payload #{hash} ~* &* +@all")});
        let left = json!({"hz": "5", "tls-client-key-file": "/plain"});
        assert_eq!(stored(&params, &json!({})), (left, users));
        // Rules of the default user have the password already, and may allow less.
        let users = json!({"default": "off"});
        assert_eq!(stored(&json!({"requirepass": "abc"}), &users), (json!({}), users));
        assert_eq!(stored(&json!({"requirepass": ""}), &json!({})), (json!({}), json!({})));
    }
}
