//! What an agent hears of config servers that were founded anew: one line of JSON, answered with the line `ok`.
//!
//! The line crosses the network in the clear, and whoever listens at the address of a host that is gone gets it. So it shows that the
//! caller knows the cluster's secret, and does not tell it. Said again by somebody else it names servers that have been ours.

use base::ClusterId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::proof::{is_proven, prove};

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
        let proof = prove(secret, &text(cluster, &config_servers));
        Summons { cluster, config_servers, proof }
    }

    /// Where the config servers are, if this is from one of the same cluster.
    pub fn config_servers(self, cluster: ClusterId, secret: &str) -> Option<Vec<String>> {
        let is_proven = is_proven(secret, &text(cluster, &self.config_servers), &self.proof);
        (is_proven && self.cluster == cluster).then_some(self.config_servers)
    }
}

fn text(cluster: ClusterId, config_servers: &[String]) -> String {
    format!("pollux summons {cluster} {}", config_servers.join(" "))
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
