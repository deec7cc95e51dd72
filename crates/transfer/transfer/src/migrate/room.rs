//! The memory that the migration may take on a side.
//!
//! Requests and replies count against `maxmemory` while they wait in a server's buffers. So a large batch would make the
//! server evict keys or refuse writes.

use remote::{Connection, Info};

/// A DUMP takes its size twice, and the applications need memory too.
const SHARE: u64 = 4;
/// A full server gets batches of this size, as from any other client.
const BATCH_BYTES_MIN: u64 = 64 << 10;
const BATCH_BYTES_MAX: u64 = 2 << 20;
/// A larger value is read alone, because its DUMP delays other clients.
const LARGE_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Room(u64);

impl Room {
    pub(super) const UNLIMITED: Room = Room(u64::MAX);

    /// By the free memory of the server and of its machine.
    pub(super) fn of_memory(info: &Info) -> Room {
        let number = |name| info.number(name).unwrap_or(0);
        let counted = number("used_memory").saturating_sub(number("mem_not_counted_for_evict"));
        let machine = Room::below(number("total_system_memory"), number("used_memory_rss"));
        Room::below(number("maxmemory"), counted).min(machine)
    }

    /// By the limits above which the server disconnects clients.
    pub(super) fn of_clients(server: &mut Connection) -> Result<Room, String> {
        let mut setting = |name: &str| {
            let words = server.ask_if_allowed(&["CONFIG", "GET", name])?;
            Ok::<_, String>(words.unwrap_or_default().pop().unwrap_or_default())
        };
        let number = |text: &str| text.parse::<u64>().unwrap_or(0);
        let (buffers, all) =
            (setting("client-output-buffer-limit")?, setting("maxmemory-clients")?);
        let all = match all.strip_suffix('%') {
            Some(percent) => (number(&setting("maxmemory")?) / 100).saturating_mul(number(percent)),
            None => number(&all),
        };
        let own = buffers.split(' ').skip_while(|word| *word != "normal").skip(1).take(2);
        Ok(own.map(|limit| Room::below(number(limit), 0)).fold(Room::below(all, 0), Room::min))
    }

    /// A limit of 0 stands for no limit.
    fn below(limit: u64, used: u64) -> Room {
        if limit == 0 { Room::UNLIMITED } else { Room(limit.saturating_sub(used) / SHARE) }
    }

    pub(super) fn batch_bytes(self) -> usize {
        self.0.clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX) as usize
    }

    pub(super) fn is_large(self, bytes: usize) -> bool {
        bytes > LARGE_BYTES.min(self.batch_bytes())
    }

    pub(super) fn holds(self, bytes: usize) -> bool {
        bytes as u64 <= self.0.max(BATCH_BYTES_MIN)
    }
}
