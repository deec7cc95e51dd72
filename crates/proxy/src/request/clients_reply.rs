//! CLIENT LIST and CLIENT KILL: how the results of all workers become one reply.

use base::number::parse_i64;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

/// How the results of the workers become one reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientsReply {
    Listed(Protocol),
    /// `CLIENT KILL ip:port` replies OK or an error. The other form replies with the number of closed clients.
    Killed {
        is_old_form: bool,
    },
}

impl ClientsReply {
    pub(crate) fn reply(self, answers: &[Vec<u8>]) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            ClientsReply::Listed(protocol) => {
                let all = answers.concat();
                let mut lines: Vec<&[u8]> = all.split_inclusive(|byte| *byte == b'\n').collect();
                lines.sort_by_key(|line| id_of_line(line));
                ReplyWriter::new(&mut out, protocol).verbatim("txt", &lines.concat());
            }
            ClientsReply::Killed { is_old_form } => {
                let count: i64 = answers.iter().filter_map(|count| parse_i64(count)).sum();
                let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
                match is_old_form {
                    false => reply.integer(count),
                    true if count > 0 => reply.ok(),
                    true => reply.error(&ErrorReply::new("ERR No such client")),
                }
            }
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
        let answers = [b"id=3 a\nid=10 b\n".to_vec(), Vec::new(), b"id=4 c\n".to_vec()];
        let listed = ClientsReply::Listed(Protocol::Resp2).reply(&answers);
        assert_eq!(listed, b"$22\r\nid=3 a\nid=4 c\nid=10 b\n\r\n");
        let killed = |counts: [&str; 2], is_old_form: bool| {
            let counts = counts.map(|count| count.as_bytes().to_vec());
            String::from_utf8(ClientsReply::Killed { is_old_form }.reply(&counts)).unwrap()
        };
        assert_eq!(killed(["1", "2"], false), ":3\r\n");
        assert_eq!(killed(["0", "1"], true), "+OK\r\n");
        assert_eq!(killed(["0", "0"], true), "-ERR No such client\r\n");
    }
}
