//! How much of the audit log one person or program can fill: less than pushes out what others did.
//!
//! ```text
//!   entry -> room left? -> written; a note before it says how many were left out
//!                      `-> left out; a note says so once
//! ```
//!
//! Room comes back steadily, in the time for which entries are kept. What was refused has room of its own, so it hides nothing that
//! was done.

use std::collections::BTreeMap;

use api::AuditEntry;
use base::Tick;

use super::file::{AGE_MS_MAX, BYTES_MAX, length};

/// Bytes for what one has done, and for what was refused to them, in the time for which entries are kept.
const DONE_BYTES_MAX: u64 = BYTES_MAX / 2;
const REFUSED_BYTES_MAX: u64 = BYTES_MAX / 8;
/// One can fill at once what becomes free in this time, ms.
const BURST_MS: u64 = AGE_MS_MAX / 8;
/// Whoever has done so waits for what becomes free in this time, ms. Otherwise there would be a note for each entry.
const PAUSE_MS: u64 = 3_600_000;
/// People and programs that are remembered; the one that has filled least makes room.
const COUNT_MAX: usize = 2000;

/// The result of what was done.
const DONE: &str = "ok";

/// By name, and whether it is about what was done.
#[derive(Debug, Default)]
pub(super) struct Quotas(BTreeMap<(String, bool), Quota>);

#[derive(Debug)]
struct Quota {
    /// When the room of all that was written is back.
    free_at: Tick,
    left_out: u64,
}

impl Quotas {
    /// What is to be written when somebody adds the entry.
    pub(super) fn admit(&mut self, entry: AuditEntry, now: Tick) -> Vec<AuditEntry> {
        let is_done = entry.result == DONE;
        let bytes_max = if is_done { DONE_BYTES_MAX } else { REFUSED_BYTES_MAX };
        let text = serde_json::to_vec(&entry).expect("plain data always has a JSON form");
        let quota = self.of((entry.who.clone(), is_done), now);
        let free_at = quota.free_at.max(now).plus_ms(length(&text) * AGE_MS_MAX / bytes_max);
        let pause_ms = if quota.left_out > 0 { PAUSE_MS } else { 0 };
        if free_at.ms_since(now) > BURST_MS - pause_ms {
            quota.left_out += 1;
            let why = "too many entries: from this one on they are counted, and left out";
            return match quota.left_out {
                1 => vec![note(&entry, why.to_owned())],
                _ => Vec::new(),
            };
        }
        quota.free_at = free_at;
        match std::mem::take(&mut quota.left_out) {
            0 => vec![entry],
            count => vec![note(&entry, format!("{count} entries were left out")), entry],
        }
    }

    fn of(&mut self, whose: (String, bool), now: Tick) -> &mut Quota {
        if self.0.len() >= COUNT_MAX && !self.0.contains_key(&whose) {
            let least = self.0.iter().min_by_key(|(_, quota)| quota.free_at);
            if let Some(least) = least.map(|(whose, _)| whose.clone()) {
                self.0.remove(&least);
            }
        }
        self.0.entry(whose).or_insert(Quota { free_at: now, left_out: 0 })
    }
}

/// Says of whoever made the entry that the log does not have all of theirs.
fn note(entry: &AuditEntry, result: String) -> AuditEntry {
    AuditEntry {
        who: entry.who.clone(),
        from: entry.from.clone(),
        what: "write to the audit log".to_owned(),
        result,
        ..AuditEntry::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn entry(who: &str, result: &str, bytes: usize) -> AuditEntry {
        AuditEntry {
            who: who.to_owned(),
            from: "10.0.0.9".to_owned(),
            what: "PATCH /v1/settings".to_owned(),
            details: "x".repeat(bytes),
            result: result.to_owned(),
            ..AuditEntry::default()
        }
    }

    #[test]
    fn nobody_fills_the_log_alone() {
        let (mut quotas, mut bytes) = (Quotas::default(), 0);
        for day in 0..90 {
            let now = Tick(0).plus_ms(day * DAY_MS);
            for result in ["ok", "refused"] {
                loop {
                    let written = quotas.admit(entry("vera", result, 10_000), now);
                    if written.is_empty() {
                        break;
                    }
                    bytes += length(&serde_json::to_vec(&written).unwrap());
                }
            }
        }
        assert!((BYTES_MAX / 2..BYTES_MAX * 3 / 4).contains(&bytes), "{bytes}");
    }

    #[test]
    fn what_is_left_out_is_counted_and_hides_nothing_else() {
        let mut quotas = Quotas::default();
        let mut told = |who: &str, result: &str, at_ms: u64| -> Vec<String> {
            let written = quotas.admit(entry(who, result, 1_000), Tick(0).plus_ms(at_ms));
            written.into_iter().map(|entry| entry.result).collect()
        };
        let written = (0..2_000).take_while(|_| told("vera", "refused", 0) == ["refused"]).count();
        assert!((500..1_000).contains(&written), "{written}");
        for _ in 0..9 {
            assert_eq!(told("vera", "refused", 1_000), [""; 0]);
        }
        assert_eq!(told("vera", "ok", 1_000), ["ok"]);
        assert_eq!(told("olga", "refused", 1_000), ["refused"]);
        assert_eq!(told("vera", "refused", DAY_MS), ["10 entries were left out", "refused"]);
        assert_eq!(told("vera", "refused", DAY_MS), ["refused"]);
    }
}
