//! A consumer that reads only the IDs of its entries, so that it keeps up with a server on the same cores.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use wire::resp::response::encode_command;

#[derive(Debug)]
pub struct Skimmer {
    input: BufReader<TcpStream>,
    line: Vec<u8>,
}

impl Skimmer {
    pub fn connect(port: u16) -> io::Result<Skimmer> {
        let socket = TcpStream::connect(("127.0.0.1", port))?;
        socket.set_nodelay(true)?;
        Ok(Skimmer { input: BufReader::with_capacity(1 << 20, socket), line: Vec::new() })
    }

    /// Reads and acknowledges up to 1,000 entries. Returns their IDs. Fails if no entry comes for 30 s.
    pub fn consume(&mut self, stream: &str, group: &str) -> io::Result<Vec<Vec<u8>>> {
        let read = format!("XREADGROUP GROUP {group} c COUNT 1000 BLOCK 30000 STREAMS {stream} >");
        self.send(&Vec::from_iter(read.split(' ').map(str::as_bytes)))?;
        self.number(b'*').and_then(|_| self.number(b'*')).and_then(|_| self.skip_text())?;
        let mut ids = Vec::new();
        for _ in 0..self.number(b'*')? {
            self.number(b'*')?;
            let mut id = vec![0; self.number(b'$')? + 2];
            self.input.read_exact(&mut id)?;
            id.truncate(id.len() - 2);
            ids.push(id);
            (0..self.number(b'*')?).try_for_each(|_| self.skip_text())?;
        }
        let head = [b"XACK", stream.as_bytes(), group.as_bytes()];
        self.send(&Vec::from_iter(head.into_iter().chain(ids.iter().map(Vec::as_slice))))?;
        match self.number(b':')? == ids.len() {
            true => Ok(ids),
            false => Err(io::Error::other("XACK has not counted all entries")),
        }
    }

    fn send(&mut self, words: &[&[u8]]) -> io::Result<()> {
        let mut command = Vec::new();
        encode_command(&mut command, words);
        self.input.get_mut().write_all(&command)
    }

    /// The number in the next line, which must begin with `kind`.
    fn number(&mut self, kind: u8) -> io::Result<usize> {
        self.line.clear();
        self.input.read_until(b'\n', &mut self.line)?;
        let digits = self.line.strip_prefix(&[kind]).and_then(|it| it.strip_suffix(b"\r\n"));
        let number = digits.and_then(base::number::parse_i64).and_then(|it| it.try_into().ok());
        number.ok_or_else(|| io::Error::other(String::from_utf8_lossy(&self.line).into_owned()))
    }

    fn skip_text(&mut self) -> io::Result<()> {
        let mut left = self.number(b'$')? + 2;
        while left > 0 {
            let count = self.input.fill_buf()?.len().min(left);
            left -= Some(count).filter(|it| *it > 0).ok_or(io::ErrorKind::UnexpectedEof)?;
            self.input.consume(count);
        }
        Ok(())
    }
}
