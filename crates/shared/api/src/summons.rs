//! What an agent hears of config servers that were founded anew: one line of JSON, answered with the line `ok`.
//!
//! The line crosses the network in the clear, and whoever listens at the address of a host that is gone gets it. So it shows that the
//! caller knows the cluster's secret, and does not tell it. Said again by somebody else it names servers that have been ours.

use base::ClusterId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Summons {
    cluster: ClusterId,
    /// `ip:port`
    config_servers: Vec<String>,
    /// HMAC-SHA-256 of the rest by the secret, in hexadecimal.
    proof: String,
}

impl Summons {
    pub fn new(cluster: ClusterId, secret: &str, config_servers: Vec<String>) -> Summons {
        let proof = prove(cluster, secret, &config_servers);
        Summons { cluster, config_servers, proof }
    }

    /// Where the config servers are, if this is from one of the same cluster.
    pub fn config_servers(self, cluster: ClusterId, secret: &str) -> Option<Vec<String>> {
        let proof = prove(cluster, secret, &self.config_servers);
        let differences =
            proof.bytes().zip(self.proof.bytes()).fold(0, |all, (a, b)| all | (a ^ b));
        let is_proven = proof.len() == self.proof.len() && std::hint::black_box(differences) == 0;
        (is_proven && self.cluster == cluster).then_some(self.config_servers)
    }
}

/// RFC 2104, with the hash of the secret as the key.
fn prove(cluster: ClusterId, secret: &str, config_servers: &[String]) -> String {
    let text = format!("pollux summons {cluster} {}", config_servers.join(" "));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_knows_the_secret_is_believed_and_nobody_learns_it() {
        let (cluster, servers) = (ClusterId(7), vec!["10.0.0.4:7379".to_owned()]);
        let summons = Summons::new(cluster, "a secret", servers.clone());
        assert!(!serde_json::to_string(&summons).unwrap().contains("a secret"));
        assert_eq!(summons.clone().config_servers(cluster, "a secret"), Some(servers.clone()));
        assert_eq!(summons.clone().config_servers(cluster, "another"), None);
        assert_eq!(summons.clone().config_servers(ClusterId(8), "a secret"), None);
        let elsewhere = Summons { config_servers: vec!["10.0.0.5:7379".into()], ..summons.clone() };
        assert_eq!(elsewhere.config_servers(cluster, "a secret"), None);
        let cut = Summons { proof: String::new(), ..summons };
        assert_eq!(cut.config_servers(cluster, "a secret"), None);
    }
}
