//! Lines of MONITOR that wait until a proxy has named their client. Later lines wait too, so that the order stays.

use std::collections::VecDeque;
use std::ops::Range;

use base::Tick;
use protocol::proxied::ANSWER_MS;

/// While more bytes wait, the oldest line is shown with the address of the proxy's link.
const WAITING_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) text: String,
    /// Where the text has the address.
    pub(crate) source: Range<usize>,
    /// The open question about the client.
    pub(crate) ticket: Option<u64>,
    pub(crate) made: Tick,
}

#[derive(Debug, Default)]
pub(crate) struct MonitorLines {
    /// Each line with the newest ticket up to that line, so that the queue is sorted.
    lines: VecDeque<(u64, Line)>,
    bytes: usize,
}

impl MonitorLines {
    pub(crate) fn push(&mut self, line: Line) {
        let newest = self.lines.back().map(|(ticket, _)| *ticket).max(line.ticket);
        self.bytes += line.text.len();
        self.lines.push_back((newest.unwrap_or(0), line));
    }

    /// Takes the answer of a proxy. Without an `address`, the lines keep the address of the link.
    pub(crate) fn name(&mut self, ticket: u64, address: Option<&str>) {
        let first = self.lines.partition_point(|(newest, _)| *newest < ticket);
        for (_, line) in self.lines.range_mut(first..).take_while(|(newest, _)| *newest == ticket) {
            if line.ticket.take_if(|own| *own == ticket).is_some()
                && let Some(address) = address
            {
                self.bytes = self.bytes + address.len() - line.source.len();
                line.text.replace_range(line.source.clone(), address);
            }
        }
    }

    /// The oldest line, unless that line must wait.
    pub(crate) fn pop(&mut self, now: Tick) -> Option<String> {
        let is_full = self.bytes > WAITING_BYTES_MAX;
        let (_, line) = self.lines.pop_front_if(|(_, line)| {
            line.ticket.is_none() || is_full || now.ms_since(line.made) > ANSWER_MS
        })?;
        self.bytes -= line.text.len();
        Some(line.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_keep_their_order_and_wait_for_a_limited_time() {
        let mut lines = MonitorLines::default();
        for ticket in [Some(1), None, Some(2), Some(2)] {
            lines.push(Line { text: "[link]".into(), source: 1..5, ticket, made: Tick(0) });
        }
        lines.name(2, Some("client"));
        assert_eq!(lines.pop(Tick(0)), None);
        let shown: String =
            std::iter::from_fn(|| lines.pop(Tick(0).plus_ms(ANSWER_MS + 1))).collect();
        assert_eq!((shown.as_str(), lines.bytes), ("[link][link][client][client]", 0));
    }
}
