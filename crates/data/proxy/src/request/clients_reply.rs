//! Subcommands of CLIENT: how the results of workers and other proxies become one reply. Each result consists of lines.

use base::number::parse_i64;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

/// The results of a question about one client.
pub(crate) const YES: &[u8] = b"1\n";
pub(crate) const NO: &[u8] = b"0\n";
/// The line that stands for proxies that have not answered.
pub(crate) const MISSING: &[u8] = b"missing\n";

const INCOMPLETE: ErrorReply = ErrorReply::new(
    "TRYAGAIN not all proxies have answered: the command may have missed some of their clients",
);

pub(crate) fn count_line(count: usize) -> Vec<u8> {
    format!("{count}\n").into_bytes()
}

/// How the results of the workers become one reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientsReply {
    Listed(Protocol),
    /// `CLIENT KILL ip:port` replies OK or an error. The other form replies with the number of closed clients.
    Killed {
        is_old_form: bool,
    },
    Unblocked,
    /// CLIENT PAUSE and CLIENT UNPAUSE.
    Paused,
    /// The last result is the reply of the shards.
    ScriptsKilled,
}

impl ClientsReply {
    pub(crate) fn reply(self, answers: &[Vec<u8>]) -> Vec<u8> {
        let lines = answers.iter().flat_map(|text| text.split_inclusive(|byte| *byte == b'\n'));
        let (missing, mut lines): (Vec<&[u8]>, Vec<&[u8]>) =
            lines.partition(|line| *line == MISSING);
        let count: i64 = lines.iter().filter_map(|line| parse_i64(line.trim_ascii_end())).sum();
        let mut out = Vec::new();
        let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
        match self {
            // CLIENT LIST succeeds even if a proxy does not answer, because operators need the list during failures.
            ClientsReply::Listed(protocol) => {
                lines.sort_by_key(|line| id_of_line(line));
                reply.set_protocol(protocol);
                reply.verbatim("txt", &lines.concat());
            }
            ClientsReply::ScriptsKilled if count > 0 => reply.ok(),
            ClientsReply::ScriptsKilled => return answers.last().cloned().unwrap_or_default(),
            _ if !missing.is_empty() => reply.error(&INCOMPLETE),
            ClientsReply::Killed { is_old_form: false } | ClientsReply::Unblocked => {
                reply.integer(count)
            }
            ClientsReply::Killed { .. } if count == 0 => {
                reply.error(&ErrorReply::new("ERR No such client"))
            }
            ClientsReply::Killed { .. } | ClientsReply::Paused => reply.ok(),
        }
        out
    }
}

/// The number in `id=7 addr=...`.
fn id_of_line(line: &[u8]) -> Option<i64> {
    parse_i64(line.strip_prefix(b"id=")?.split(|byte| *byte == b' ').next()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_become_one_reply() {
        let answers = [b"id=3 a\nid=10 b\n".to_vec(), MISSING.to_vec(), b"id=4 c\n".to_vec()];
        let listed = ClientsReply::Listed(Protocol::Resp2).reply(&answers);
        assert_eq!(listed, b"$22\r\nid=3 a\nid=4 c\nid=10 b\n\r\n");
        let killed = |counts: [&str; 2], is_old_form: bool| {
            let counts = counts.map(|count| count.as_bytes().to_vec());
            String::from_utf8(ClientsReply::Killed { is_old_form }.reply(&counts)).unwrap()
        };
        assert_eq!(killed(["1", "2"], false), ":3\r\n");
        assert_eq!(killed(["1\n", "2\n4\n"], false), ":7\r\n");
        assert!(killed(["1\n", "2\nmissing\n"], false).starts_with("-TRYAGAIN "));
        assert_eq!(killed(["0", "1"], true), "+OK\r\n");
        assert_eq!(killed(["0", "0"], true), "-ERR No such client\r\n");
    }
}
