//! What the servers hold, and the commands that read and write it.

use anyhow::{Result, ensure};
use testkit::client::{Client, Response};
use wire::resp::response::encode_command;

use super::subject::PATIENCE;

const VALUE: [u8; 64] = [b'v'; 64];
const ITEMS_PER_COMMAND: u64 = 500;

#[derive(Clone, Copy)]
pub(super) enum Data {
    Keys(u64),
    /// One hash of so many fields.
    Hash(u64),
}

impl Data {
    pub(super) fn items(self) -> u64 {
        match self {
            Data::Keys(count) | Data::Hash(count) => count,
        }
    }

    pub(super) fn name(self) -> String {
        match self {
            Data::Keys(count) => format!("{count} keys of 64 bytes"),
            Data::Hash(count) => format!("a hash of {count} fields"),
        }
    }

    /// A write, or a read, of one item.
    pub(super) fn command(self, item: u64, is_write: bool, output: &mut Vec<u8>) {
        let item = format!("item:{item:011}");
        let item = item.as_bytes();
        let words: &[&[u8]] = match (self, is_write) {
            (Data::Keys(_), true) => &[b"SET", item, &VALUE],
            (Data::Keys(_), false) => &[b"GET", item],
            (Data::Hash(_), true) => &[b"HSET", b"big", item, &VALUE],
            (Data::Hash(_), false) => &[b"HGET", b"big", item],
        };
        encode_command(output, words);
    }

    pub(super) fn fill(self, address: &str) -> Result<()> {
        let mut client = Client::connect_within(address, PATIENCE)?;
        // Rewrites of Redis' log while it is being filled would only take time; Pollux has its own checkpoints.
        client.call(&[b"CONFIG", b"SET", b"auto-aof-rewrite-percentage", b"0"])?;
        let mut next = 0;
        while next < self.items() {
            let end = self.items().min(next + ITEMS_PER_COMMAND);
            let mut output = Vec::new();
            (next..end).for_each(|item| self.command(item, true, &mut output));
            client.send(&output)?;
            for _ in next..end {
                let (reply, _) = client.receive()?;
                ensure!(!matches!(reply, Response::Error(_)), "refused: {reply:?}");
            }
            next = end;
        }
        Ok(())
    }
}
