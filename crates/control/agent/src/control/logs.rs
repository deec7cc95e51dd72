//! Reads the logs of nodes and proxies for the config servers.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api::{LogAnswer, LogPart, LogQuestion};
use base::{NodeId, ProxyId};

use crate::basics::task::OwnTask;
use crate::nodes::supervisor::Host;

/// The questions in the newest orders, by number. Each question is answered once.
#[derive(Debug, Default)]
pub(crate) struct LogReader(BTreeMap<u64, OwnTask>);

impl LogReader {
    pub(crate) fn instruct(&mut self, host: &Arc<Host>, questions: Vec<LogQuestion>) {
        self.0.retain(|number, _| questions.iter().any(|it| it.number == *number));
        for question in questions {
            let entry = self.0.entry(question.number);
            entry.or_insert_with(|| OwnTask::spawn(answer(Arc::clone(host), question)));
        }
    }
}

async fn answer(host: Arc<Host>, question: LogQuestion) {
    let reader = Arc::clone(&host);
    let read_all = move || {
        let LogQuestion { number, offsets, lines, bytes_max } = question;
        let part = |(process, offset): (String, Option<u64>)| {
            let part = read(&file_of(&reader, &process)?, offset, lines, bytes_max).ok()?;
            Some((process, part))
        };
        LogAnswer { number, parts: offsets.into_iter().filter_map(part).collect() }
    };
    let Ok(answer) = tokio::task::spawn_blocking(read_all).await else { return };
    if let Err(error) = host.client.tell_logs(&host.name, &answer).await {
        tracing::debug!(%error, "a part of a log was not delivered");
    }
}

fn file_of(host: &Host, process: &str) -> Option<PathBuf> {
    match process.parse::<NodeId>() {
        Ok(node) => Some(host.nodes_dir.join(format!("{node}/node.log"))),
        Err(_) => {
            Some(host.proxies_dir.join(format!("{}/proxy.log", process.parse::<ProxyId>().ok()?)))
        }
    }
}

/// Reads whole lines from `offset` on, or the last `lines`. Only a line that is longer than `bytes_max` comes in parts.
fn read(path: &Path, offset: Option<u64>, lines: usize, bytes_max: u64) -> io::Result<LogPart> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let start = match offset {
        // A rotation has emptied the file.
        Some(offset) if offset > length => 0,
        Some(offset) => offset,
        None => length.saturating_sub(bytes_max),
    };
    let mut bytes = vec![0; (length - start).min(bytes_max) as usize];
    file.read_exact_at(&mut bytes, start)?;
    let is_full = bytes.len() as u64 == bytes_max;
    let whole = bytes.iter().rposition(|byte| *byte == b'\n').map(|at| at + 1);
    bytes.truncate(whole.unwrap_or(if is_full { bytes.len() } else { 0 }));
    let (end, text) = (start + bytes.len() as u64, String::from_utf8_lossy(&bytes));
    if offset.is_some() {
        return Ok(LogPart { text: text.into_owned(), end });
    }
    // The first line may have lost its beginning.
    let all = Vec::from_iter(text.split_inclusive('\n').skip(usize::from(start > 0)));
    Ok(LogPart { text: all[all.len().saturating_sub(lines)..].concat(), end })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_each_whole_line_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.log");
        std::fs::write(&path, "one\ntwo\nthree\nfou").unwrap();
        for (offset, lines, bytes_max, text, end) in [
            (None, 2, 100, "two\nthree\n", 14),
            (None, 0, 100, "", 14),
            (None, 9, 11, "three\n", 14),
            (Some(4), 0, 7, "two\n", 8),
            (Some(8), 0, 3, "thr", 11),
            (Some(14), 0, 100, "", 14),
            (Some(99), 0, 5, "one\n", 4),
        ] {
            let part = read(&path, offset, lines, bytes_max).unwrap();
            assert_eq!((part.text.as_str(), part.end), (text, end), "{offset:?} {bytes_max}");
        }
    }
}
