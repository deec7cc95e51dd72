//! The arguments of HELLO, and what a connection may be called.

use base::number::parse_i64;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use crate::Args;

/// What HELLO asks for; nothing is done before all of it is understood.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Hello<'a> {
    pub protocol: Option<Protocol>,
    /// User and password.
    pub login: Option<(&'a [u8], &'a [u8])>,
    pub name: Option<&'a [u8]>,
}

impl<'a> Hello<'a> {
    /// The answer to a HELLO that leaves its client without a login.
    pub const NOT_LOGGED_IN: ErrorReply = ErrorReply::new(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
         HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and \
         select the RESP protocol version at the same time",
    );

    pub fn parse(args: &Args<'a>) -> Result<Hello<'a>, ErrorReply> {
        let mut hello = Hello::default();
        let Some(version) = args.get(1) else { return Ok(hello) };
        hello.protocol = Some(match parse_i64(version) {
            Some(2) => Protocol::Resp2,
            Some(3) => Protocol::Resp3,
            Some(_) => return Err(ErrorReply::new("NOPROTO unsupported protocol version")),
            None => {
                let text = "ERR Protocol version is not an integer or out of range";
                return Err(ErrorReply::new(text));
            }
        });
        let mut at = 2;
        while at < args.len() {
            if args.is(at, "AUTH") && at + 2 < args.len() {
                hello.login = Some((args.key(at + 1), args.key(at + 2)));
                at += 3;
            } else if args.is(at, "SETNAME") && at + 1 < args.len() {
                check_name(args.key(at + 1))?;
                hello.name = Some(args.key(at + 1));
                at += 2;
            } else {
                let option = String::from_utf8_lossy(args.key(at));
                return Err(format!("ERR Syntax error in HELLO option '{option}'").into());
            }
        }
        Ok(hello)
    }
}

/// The reply to HELLO.
#[derive(Clone, Copy, Debug)]
pub struct HelloReply<'a> {
    pub client_id: u64,
    pub mode: &'a str,
    pub role: &'a str,
    /// `availability-zone`; left out if empty.
    pub zone: &'a str,
}

impl HelloReply<'_> {
    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        let text = |reply: &mut ReplyWriter<'_>, name: &str, value: &str| {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        };
        let version = reply.version().to_string();
        reply.map(if self.zone.is_empty() { 7 } else { 8 });
        text(reply, "server", "redis");
        text(reply, "version", &version);
        reply.bulk(b"proto");
        reply.integer(if reply.protocol() == Protocol::Resp3 { 3 } else { 2 });
        reply.bulk(b"id");
        reply.integer(self.client_id.cast_signed());
        text(reply, "mode", self.mode);
        text(reply, "role", self.role);
        reply.bulk(b"modules");
        reply.array(0);
        if !self.zone.is_empty() {
            text(reply, "availability_zone", self.zone);
        }
    }
}

/// Whether CLIENT LIST can show a name: printable, without spaces.
pub fn check_name(name: &[u8]) -> Result<(), ErrorReply> {
    if name.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        return Ok(());
    }
    Err(ErrorReply::new("ERR Client names cannot contain spaces, newlines or special characters."))
}
