//! The newest entries of one subscription, numbered so that a reader learns how many entries it has missed.

use std::collections::VecDeque;

use api::{Bytes, ChannelMessage, MessagePage, SubscriptionEntry};

const ENTRIES_COUNT_MAX: usize = 1000;
const ENTRIES_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    entries: VecDeque<SubscriptionEntry>,
    /// The sum of [`size`] over `entries`.
    bytes: usize,
    /// The number of the newest entry. The first entry has the number 1.
    newest: u64,
    is_interrupted: bool,
}

impl Inbox {
    pub(super) fn add(&mut self, message: ChannelMessage) {
        self.push(SubscriptionEntry::Message(message));
    }

    /// Marks a gap. Further failures before [`Inbox::resume`] belong to the same gap.
    pub(super) fn interrupt(&mut self, at_ms: u64, reason: String) {
        if !std::mem::replace(&mut self.is_interrupted, true) {
            self.push(SubscriptionEntry::Gap { at_ms, reason });
        }
    }

    pub(super) fn resume(&mut self) {
        self.is_interrupted = false;
    }

    fn push(&mut self, entry: SubscriptionEntry) {
        self.newest += 1;
        self.bytes += size(&entry);
        self.entries.push_back(entry);
        while self.entries.len() > ENTRIES_COUNT_MAX || self.bytes > ENTRIES_BYTES_MAX {
            self.bytes -= self.entries.pop_front().as_ref().map_or(0, size);
        }
    }

    /// The entries with a number above `after`. They stay, so a reader can repeat a request whose response was lost.
    pub(super) fn page(&self, after: u64) -> MessagePage {
        let unread = self.newest.saturating_sub(after);
        let kept = usize::try_from(unread).unwrap_or(usize::MAX).min(self.entries.len());
        MessagePage {
            entries: self.entries.range(self.entries.len() - kept..).cloned().collect(),
            cursor: self.newest,
            dropped: unread - kept as u64,
            connected: !self.is_interrupted,
        }
    }
}

/// The bytes of text in an entry.
fn size(entry: &SubscriptionEntry) -> usize {
    match entry {
        SubscriptionEntry::Gap { reason, .. } => reason.len(),
        SubscriptionEntry::Message(ChannelMessage { channel, pattern, payload, .. }) => {
            let parts = [channel, payload].into_iter().chain(pattern);
            parts.map(|(Bytes::Text(text) | Bytes::Base64(text))| text.len()).sum()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(payload: &str) -> ChannelMessage {
        ChannelMessage {
            at_ms: 0,
            channel: Bytes::default(),
            pattern: None,
            payload: Bytes::of(payload.as_bytes()),
            payload_bytes: payload.len() as u64,
        }
    }

    #[test]
    fn every_entry_is_returned_or_counted() {
        for (payload_bytes, kept) in [(1, 1000), (4096, 256)] {
            let mut inbox = Inbox::default();
            for _ in 0..1500 {
                inbox.add(message(&"x".repeat(payload_bytes)));
            }
            let counts = |after| {
                let page = inbox.page(after);
                (page.entries.len() as u64, page.dropped, page.cursor)
            };
            assert_eq!(counts(100), (kept, 1400 - kept, 1500));
            assert_eq!(counts(1498), (2, 0, 1500));
            assert_eq!(counts(1500), (0, 0, 1500));
            assert_eq!(counts(u64::MAX), (0, 0, 1500));
        }
    }

    #[test]
    fn one_outage_is_one_gap() {
        let mut inbox = Inbox::default();
        inbox.interrupt(1, "first".to_owned());
        inbox.interrupt(2, "second".to_owned());
        assert!(!inbox.page(0).connected);
        inbox.resume();
        inbox.add(message("a"));
        let gap = SubscriptionEntry::Gap { at_ms: 1, reason: "first".to_owned() };
        let page = inbox.page(0);
        assert_eq!(page.entries, [gap, SubscriptionEntry::Message(message("a"))]);
        assert!(page.connected);
    }
}
