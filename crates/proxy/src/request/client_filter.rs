//! The arguments of CLIENT LIST and CLIENT KILL, and how the results of all workers become one reply.

use base::number::parse_i64;
use catalog::Args;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

/// Selects the clients that CLIENT LIST or CLIENT KILL applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClientFilter {
    /// The clients are closed and counted, not listed.
    pub(crate) kills: bool,
    pub(crate) ids: Option<Vec<i64>>,
    pub(crate) kind: Option<Kind>,
    pub(crate) address: Option<Vec<u8>>,
    pub(crate) local_address: Option<Vec<u8>>,
    pub(crate) user: Option<Vec<u8>>,
    /// The id of a client that is never selected (SKIPME).
    pub(crate) spared: Option<u64>,
    /// The id of the client that sent the command.
    pub(crate) caller: u64,
}

impl ClientFilter {
    fn new(kills: bool, caller: u64) -> ClientFilter {
        ClientFilter {
            kills,
            ids: None,
            kind: None,
            address: None,
            local_address: None,
            user: None,
            spared: None,
            caller,
        }
    }

    /// `CLIENT LIST [TYPE type | ID id ...]`
    pub(crate) fn of_list(args: &Args<'_>, own: u64) -> Result<ClientFilter, ErrorReply> {
        let mut filter = ClientFilter::new(false, own);
        match args.len() {
            2 => {}
            4 if args.is(2, "TYPE") => filter.kind = Some(kind(args.key(3))?),
            4.. if args.is(2, "ID") => {
                let wrong = ErrorReply::new("ERR Invalid client ID");
                let ids: Option<Vec<i64>> = args.iter_from(3).map(parse_i64).collect();
                filter.ids = Some(ids.ok_or(wrong)?);
            }
            _ => return Err(ErrorReply::SYNTAX),
        }
        Ok(filter)
    }

    /// `CLIENT KILL ip:port` or `CLIENT KILL option value ...`, called by client `own`.
    pub(crate) fn of_kill(args: &Args<'_>, own: u64) -> Result<ClientFilter, ErrorReply> {
        let mut filter = ClientFilter::new(true, own);
        if args.len() == 3 {
            filter.address = Some(args.key(2).to_vec());
            return Ok(filter);
        }
        filter.spared = Some(own);
        for at in (2..args.len()).step_by(2) {
            let value = args.get(at + 1).ok_or(ErrorReply::SYNTAX)?;
            if args.is(at, "ID") {
                let id = parse_i64(value).filter(|id| *id > 0);
                let wrong = ErrorReply::new("ERR client-id should be greater than 0");
                filter.ids = Some(vec![id.ok_or(wrong)?]);
            } else if args.is(at, "TYPE") {
                filter.kind = Some(kind(value)?);
            } else if args.is(at, "ADDR") {
                filter.address = Some(value.to_vec());
            } else if args.is(at, "LADDR") {
                filter.local_address = Some(value.to_vec());
            } else if args.is(at, "USER") {
                filter.user = Some(value.to_vec());
            } else if args.is(at, "SKIPME") && args.is(at + 1, "YES") {
                filter.spared = Some(own);
            } else if args.is(at, "SKIPME") && args.is(at + 1, "NO") {
                filter.spared = None;
            } else {
                return Err(ErrorReply::SYNTAX);
            }
        }
        Ok(filter)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Normal,
    Pubsub,
    /// Replicas and masters of Redis never connect here.
    Other,
}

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

fn kind(text: &[u8]) -> Result<Kind, ErrorReply> {
    match text.to_ascii_lowercase().as_slice() {
        b"normal" => Ok(Kind::Normal),
        b"pubsub" => Ok(Kind::Pubsub),
        b"slave" | b"replica" | b"master" => Ok(Kind::Other),
        _ => {
            let text = String::from_utf8_lossy(text);
            Err(format!("ERR Unknown client type '{text}'").into())
        }
    }
}

#[cfg(test)]
mod tests {
    use wire::resp::request::split_line;

    use super::*;

    fn filter(line: &str) -> Result<ClientFilter, ErrorReply> {
        let (mut text, mut spans) = (line.as_bytes().to_vec(), Vec::new());
        split_line(&mut text, &mut spans).unwrap();
        let args = Args::new(&text, &spans);
        if args.is(1, "list") {
            ClientFilter::of_list(&args, 7)
        } else {
            ClientFilter::of_kill(&args, 7)
        }
    }

    #[test]
    fn whom_the_commands_mean() {
        assert_eq!(filter("client list id 3 4").unwrap().ids, Some(vec![3, 4]));
        assert_eq!(filter("client list type pubsub").unwrap().kind, Some(Kind::Pubsub));
        let killed = filter("client kill id 3 skipme no").unwrap();
        assert_eq!((killed.ids, killed.spared, killed.kills), (Some(vec![3]), None, true));
        assert_eq!(filter("client kill type normal").unwrap().spared, Some(7));
        assert_eq!(filter("client kill 127.0.0.1:1").unwrap().spared, None);
        for wrong in ["client list id x", "client kill id 0 addr", "client list type x"] {
            assert!(filter(wrong).is_err(), "{wrong}");
        }
    }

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
