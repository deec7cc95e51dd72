//! The connection to a master, on which this process speaks as a client who may do everything.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use api::{NodeAccess, TargetNode};
use base::ClusterId;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use trust::{Credentials, Name, Role};
use wire::resp::response::{Response, ResponseLimits, decode, encode_command};

use crate::error::TransferError;

const CONNECT: Duration = Duration::from_secs(5);
/// A node may be busy with a long command of somebody else.
const ANSWER: Duration = Duration::from_secs(60);
/// The longest answer is a stream, which comes as a whole.
const LIMITS: ResponseLimits = ResponseLimits { bytes_max: 1 << 30, depth_max: 4 };
const READ_BYTES: usize = 256 << 10;

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

pub(super) struct Link {
    /// For messages.
    node: String,
    stream: Box<dyn Stream>,
    output: Vec<u8>,
    input: Vec<u8>,
    /// Answers that have not come yet.
    due: usize,
}

impl Link {
    pub(super) fn open(
        node: &TargetNode,
        cluster: ClusterId,
        access: &NodeAccess,
    ) -> Result<Link, TransferError> {
        let name = format!("{} at {}", node.node, node.address);
        let failed = |why: &dyn std::fmt::Display| {
            TransferError::Refused(format!("cannot reach {name}: {why}"))
        };
        let address = node.address.parse::<SocketAddr>().map_err(|error| failed(&error))?;
        let stream = TcpStream::connect_timeout(&address, CONNECT).and_then(|stream| {
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(ANSWER))?;
            stream.set_write_timeout(Some(ANSWER))?;
            Ok(stream)
        });
        let stream = stream.map_err(|error| failed(&error))?;
        let stream: Box<dyn Stream> = match &access.credentials {
            None => Box::new(stream),
            Some(file) => {
                let credentials = Credentials::open(file).map_err(|error| failed(&error))?;
                let label = Name::node(cluster, node.node).label();
                let label = ServerName::try_from(label).expect("the label of a node is a name");
                let rules = Arc::new(credentials.connector(Role::Node));
                let tls = ClientConnection::new(rules, label).map_err(|error| failed(&error))?;
                Box::new(StreamOwned::new(tls, stream))
            }
        };
        let (output, input) = (Vec::new(), Vec::new());
        let mut link = Link { node: name, stream, output, input, due: 0 };
        link.introduce(node, cluster, access)?;
        Ok(link)
    }

    fn introduce(
        &mut self,
        node: &TargetNode,
        cluster: ClusterId,
        access: &NodeAccess,
    ) -> Result<(), TransferError> {
        let (cluster, shard) = (cluster.to_string(), node.shard.to_string());
        let incarnation = node.incarnation.to_string();
        let words =
            ["POLLUX", "HELLO", "1", &cluster, &shard, "agent", &incarnation, "0", &access.secret];
        let answer = self.call(&words.map(str::as_bytes))?;
        let found = answer.get("node").and_then(Response::as_bytes).unwrap_or_default();
        if found != node.node.to_string().as_bytes() {
            let found = String::from_utf8_lossy(found);
            return Err(self.failed(&format!("it is {found}")));
        }
        self.call(&[b"POLLUX", b"CLIENT"]).map(drop)
    }

    /// Says a command, whose answer [`hear`](Self::hear) returns.
    pub(super) fn say(&mut self, words: &[&[u8]]) {
        encode_command(&mut self.output, words);
        self.due += 1;
    }

    /// The answers to all that was said since the last call. One that is an error ends it.
    pub(super) fn hear(&mut self) -> Result<Vec<Response>, TransferError> {
        let output = std::mem::take(&mut self.output);
        let sent = self.stream.write_all(&output).and_then(|()| self.stream.flush());
        sent.map_err(|error| self.failed(&error))?;
        let mut answers = Vec::with_capacity(self.due);
        while answers.len() < self.due {
            let decoded = decode(&self.input, &LIMITS).map_err(|error| self.failed(&error))?;
            match decoded {
                Some((Response::Error(text), _)) => return Err(self.failed(&text)),
                Some((answer, length)) => {
                    self.input.drain(..length);
                    answers.push(answer);
                }
                None => self.read().map_err(|error| self.failed(&error))?,
            }
        }
        self.due = 0;
        Ok(answers)
    }

    pub(super) fn call(&mut self, words: &[&[u8]]) -> Result<Response, TransferError> {
        self.say(words);
        Ok(self.hear()?.pop().unwrap_or(Response::Null))
    }

    fn read(&mut self) -> io::Result<()> {
        let before = self.input.len();
        self.input.resize(before + READ_BYTES, 0);
        let read = self.stream.read(&mut self.input[before..]);
        self.input.truncate(before + *read.as_ref().unwrap_or(&0));
        match read {
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() != io::ErrorKind::Interrupted => Err(error),
            _ => Ok(()),
        }
    }

    pub(super) fn failed(&self, why: &dyn std::fmt::Display) -> TransferError {
        TransferError::Refused(format!("{}: {why}", self.node))
    }
}
