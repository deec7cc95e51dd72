//! A plain client: one blocking connection that keeps the raw bytes of each reply.

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::str::FromStr;
use std::time::Duration;

use socket2::{Domain, Socket, Type};
pub use wire::resp::response::Response;
use wire::resp::response::{ResponseLimits, decode, encode_command};
use wire::resp::scan::ReplyScanner;

/// A server that answers nothing for so long is stuck.
const REPLY_DEADLINE: Duration = Duration::from_secs(30);

/// Deep enough for what COMMAND says inside of EXEC.
const DEPTH_MAX: usize = 32;

/// From this size on, the client's copy of a request can push a node in the test's process over `maxmemory`.
const LARGE_REQUEST_BYTES: usize = 1 << 20;

/// Speaks RESP2 until a HELLO says otherwise; both are decoded alike.
#[derive(Debug)]
pub struct Client {
    stream: TcpStream,
    input: Vec<u8>,
}

impl Client {
    pub fn connect(address: &str) -> io::Result<Client> {
        Client::connect_within(address, REPLY_DEADLINE)
    }

    /// As [`Client::connect`]; connecting and each reply may take so long.
    pub fn connect_within(address: &str, patience: Duration) -> io::Result<Client> {
        let address = address.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        Client::on(TcpStream::connect_timeout(&address, patience)?, patience)
    }

    /// As [`Client::connect`], from this address of the machine: the loopback interface has 127.0.0.2 and many more.
    pub fn connect_from(source: IpAddr, address: &str) -> io::Result<Client> {
        let address: SocketAddr = address.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.bind(&SocketAddr::new(source, 0).into())?;
        socket.connect_timeout(&address.into(), REPLY_DEADLINE)?;
        Client::on(socket.into(), REPLY_DEADLINE)
    }

    fn on(stream: TcpStream, patience: Duration) -> io::Result<Client> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(patience))?;
        stream.set_write_timeout(Some(patience))?;
        Ok(Client { stream, input: Vec::new() })
    }

    /// Sends a command and gives its reply, decoded.
    pub fn call(&mut self, args: &[&[u8]]) -> io::Result<Response> {
        self.call_raw(args).map(|(response, _)| response)
    }

    /// Sends a command and gives its reply, decoded and as it came.
    pub fn call_raw(&mut self, args: &[&[u8]]) -> io::Result<(Response, Vec<u8>)> {
        self.send_command(args)?;
        self.receive()
    }

    /// Sends a command and does not wait for its reply.
    pub fn send_command(&mut self, args: &[&[u8]]) -> io::Result<()> {
        let mut output = Vec::new();
        encode_command(&mut output, args);
        if output.len() < LARGE_REQUEST_BYTES {
            return self.send(&output);
        }
        // A node in the test's process counts this buffer as its own memory. The command cannot run before its last
        // byte arrives, so that byte is sent after the buffer is freed.
        let last_byte = output.pop();
        self.send(&output)?;
        drop(output);
        self.send(last_byte.as_slice())
    }

    /// Sends a command as a person types it, with one space between its words, and gives its reply.
    #[track_caller]
    pub fn say(&mut self, command: &str) -> Response {
        self.ask(command);
        self.hear()
    }

    /// Sends such a command and does not wait for its reply.
    pub fn ask(&mut self, command: &str) {
        self.ask_all(&[command]);
    }

    /// Sends all of them at once.
    pub fn ask_all<S: AsRef<str>>(&mut self, commands: &[S]) {
        let mut output = Vec::new();
        for command in commands {
            let words: Vec<&[u8]> = command.as_ref().split(' ').map(str::as_bytes).collect();
            encode_command(&mut output, &words);
        }
        self.send(&output).expect("a server that reads");
    }

    /// The next reply, or push.
    #[track_caller]
    pub fn hear(&mut self) -> Response {
        self.receive().expect("a reply").0
    }

    /// The text of a section of INFO.
    pub fn info(&mut self, section: &str) -> io::Result<String> {
        match self.call(&[b"INFO", section.as_bytes()])? {
            Response::Bulk(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
            other => Err(io::Error::other(format!("INFO answers {other:?}"))),
        }
    }

    /// The value of a field of INFO.
    pub fn info_field<T: FromStr>(&mut self, section: &str, name: &str) -> io::Result<T> {
        let info = self.info(section)?;
        let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let value = value.and_then(|value| value.parse().ok());
        value.ok_or_else(|| io::Error::other(format!("no valid {name} in\n{info}")))
    }

    /// The port of this end.
    pub fn port(&self) -> io::Result<u16> {
        Ok(self.stream.local_addr()?.port())
    }

    /// How long a reply is waited for.
    pub fn set_deadline(&self, deadline: Duration) -> io::Result<()> {
        self.stream.set_read_timeout(Some(deadline))
    }

    /// Sends bytes as they are.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Waits for the next reply.
    pub fn receive(&mut self) -> io::Result<(Response, Vec<u8>)> {
        let limits = ResponseLimits { depth_max: DEPTH_MAX, ..ResponseLimits::default() };
        let mut scanner = ReplyScanner::default();
        loop {
            // Decoding a long reply again after each read would take quadratic time.
            let is_cut_off = scanner.find_end(&self.input) == Ok(None);
            match if is_cut_off { Ok(None) } else { decode(&self.input, &limits) } {
                Ok(Some((response, length))) => {
                    let raw = self.input.drain(..length).collect();
                    return Ok((response, raw));
                }
                Ok(None) => {}
                Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
            }
            let mut chunk = [0; 16 << 10];
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(length) => self.input.extend_from_slice(&chunk[..length]),
                // This process was stopped for a while.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    let part = self.input.escape_ascii();
                    let text = format!("{error} (of the reply there is \"{part}\")");
                    return Err(io::Error::new(error.kind(), text));
                }
            }
        }
    }
}
