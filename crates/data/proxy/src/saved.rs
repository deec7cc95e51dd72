//! The state of a client on its way to another proxy, which may be of another version.
//!
//! The JSON of these types is a released format. A reader ignores unknown fields, so a new field needs a default. If an older reader
//! would serve a client wrongly without a new field, that client gets a greater [`SavedClient::level`].

use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use base::{ShardId, hex};
use serde::{Deserialize, Serialize};

/// The greatest [`SavedClient::level`] that this version can serve.
pub(crate) const LEVEL: u32 = 1;

/// A draining proxy does not end while a clone of this exists.
#[derive(Clone, Debug, Default)]
pub(crate) struct Busy(Arc<()>);

impl Busy {
    pub(crate) fn has_clones(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// A connection without requests in flight.
#[derive(Debug)]
pub(crate) struct SavedConnection {
    pub(crate) socket: TcpStream,
    pub(crate) client: SavedClient,
    /// Requests that have not run. The last request may be incomplete.
    pub(crate) input: Vec<u8>,
    pub(crate) output: Vec<u8>,
    pub(crate) busy: Busy,
}

/// Most fields are those of the client's `Session`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedClient {
    pub(crate) level: u32,
    pub(crate) id: u64,
    /// The client's address, and the address that it has called. The socket of a relayed client has other addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) addresses: Option<(SocketAddr, SocketAddr)>,
    pub(crate) user: Hex,
    pub(crate) has_logged_in: bool,
    pub(crate) db: u16,
    pub(crate) is_resp3: bool,
    pub(crate) name: Hex,
    pub(crate) library_name: Hex,
    pub(crate) library_version: Hex,
    pub(crate) reply_mode: ReplyMode,
    pub(crate) no_evict: bool,
    pub(crate) no_touch: bool,
    pub(crate) wants_debugger: bool,
    pub(crate) follows_redirects: bool,
    pub(crate) connected_at_ms: u64,
    pub(crate) idle_ms: u64,
    pub(crate) last_command: Option<String>,
    pub(crate) commands: u64,
    pub(crate) received_bytes: u64,
    /// The shard of a published message that subscribers may not have yet.
    pub(crate) unconfirmed: Option<ShardId>,
    pub(crate) transaction: Option<SavedTransaction>,
    /// The slot of the first watched key.
    pub(crate) watched_slot: Option<u16>,
    pub(crate) subscriptions: Option<SavedSubscriptions>,
    pub(crate) tracking: Option<SavedTracking>,
    pub(crate) is_redirect_target: bool,
    pub(crate) monitored: Vec<ShardId>,
}

/// CLIENT REPLY.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) enum ReplyMode {
    #[default]
    On,
    Off,
    /// The next command gets no reply.
    SkipNext,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedTransaction {
    /// The queued requests, concatenated.
    pub(crate) requests: Hex,
    /// The texts for the queued EVALSHA, each with whether it came by SCRIPT LOAD.
    pub(crate) scripts: Vec<(Hex, bool)>,
    pub(crate) is_doomed: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedSubscriptions {
    /// Channels, patterns and shard channels, each sorted.
    pub(crate) names: [Vec<Hex>; 3],
    pub(crate) parked: Placement,
}

/// The shards of a subscriber, each with the indexes of its names among all names.
pub(crate) type Placement = Vec<(ShardId, Vec<usize>)>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedTracking {
    /// The words after CLIENT TRACKING, without prefixes and redirect.
    pub(crate) options: Vec<Hex>,
    pub(crate) prefixes: Vec<Hex>,
    pub(crate) redirect: Option<u64>,
    pub(crate) is_redirect_broken: bool,
    /// CLIENT CACHING applies to the next command, or to the open transaction.
    pub(crate) is_caching_said: bool,
}

/// Bytes that are written as hexadecimal digits.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Hex(pub(crate) Vec<u8>);

impl Hex {
    pub(crate) fn of(bytes: impl AsRef<[u8]>) -> Hex {
        Hex(bytes.as_ref().to_vec())
    }
}

impl From<Hex> for String {
    fn from(bytes: Hex) -> String {
        hex::encode(&bytes.0)
    }
}

impl TryFrom<String> for Hex {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Hex, Self::Error> {
        hex::decode(&text).map(Hex).ok_or("not hexadecimal")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    const FIRST_FORMAT: &str = r#"{"level":1,"id":7,"user":"61","has_logged_in":true,"db":2,"is_resp3":true,"name":"ff",
        "library_name":"","library_version":"","reply_mode":"SkipNext","no_evict":false,"no_touch":false,"wants_debugger":false,
        "follows_redirects":false,"connected_at_ms":1,"idle_ms":2,"last_command":"get","commands":3,"received_bytes":4,
        "unconfirmed":"shard-1","transaction":{"requests":"","scripts":[["61",true]],"is_doomed":false},"watched_slot":5,
        "subscriptions":{"names":[["61"],[],[]],"parked":[["shard-1",[0]]]},"is_redirect_target":false,"monitored":[],
        "tracking":{"options":["4f4e"],"prefixes":[],"redirect":8,"is_redirect_broken":false,"is_caching_said":false}}"#;

    #[test]
    fn the_first_format_is_read_and_written() {
        let later = FIRST_FORMAT.replace('{', r#"{"of_a_later_version":1,"#);
        let client: SavedClient = serde_json::from_str(&later).unwrap();
        assert_eq!(serde_json::to_value(client).unwrap(), FIRST_FORMAT.parse::<Value>().unwrap());
    }
}
