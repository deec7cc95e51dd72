//! What TLS costs a replication link: CPU time of the master's and of the replica's thread for each MB, over loopback, in the
//! sizes that replication writes. `cargo run --release -p net --example link_cost [MB]`

use std::io::{self, IoSlice, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base::{ClusterId, NodeId, UnixMs};
use net::{Driver, Event, Stream, TcpOptions};
use rustix::time::{ClockId, clock_gettime};
use trust::{Authority, Credentials, Identity, Name, NewKey, Peers, Role};

const CLUSTER: ClusterId = ClusterId(1);
const PATIENCE: Duration = Duration::from_secs(5);
/// As the replica reads.
const READ_BYTES: usize = 256 << 10;

fn credentials(authority: &Authority, node: u32, now: UnixMs) -> Arc<Credentials> {
    let (name, key) = (Name::node(CLUSTER, NodeId(node)), NewKey::generate().expect("a key"));
    let issued = authority.issue(&name, &key.public(), &[], now).expect("a certificate");
    let authorities = vec![authority.certificate.clone()];
    Credentials::new(Identity { cluster: CLUSTER, authorities, own: Some(key.certified(issued)) })
        .expect("credentials")
}

/// Both ends of a link: the master's, which was accepted by a driver, and the replica's.
fn link(ends: Option<&[Arc<Credentials>; 2]>) -> io::Result<(Stream, Stream)> {
    let mut driver = Driver::new()?;
    let address = "127.0.0.1:0".parse().expect("an address");
    let options = TcpOptions::default();
    let listener = match ends {
        None => driver.listen(address, &options)?,
        Some([master, _]) => {
            let acceptor = master.acceptor(Peers::Only(&[Role::Node])).into();
            driver.listen_tls(address, &options, acceptor)?
        }
    };
    let address = driver.local_address(listener).expect("it listens");
    let connector = ends.map(|[_, replica]| net::TlsConnector::from(replica.connector(Role::Node)));
    let dialling = thread::spawn(move || -> io::Result<Stream> {
        let socket = TcpStream::connect(address)?;
        let mut stream = match connector {
            None => Stream::Plain(socket),
            Some(tls) => Stream::Encrypted(Box::new(tls.connect_to("node-1", socket, PATIENCE)?)),
        };
        stream.write_all(b"!")?;
        Ok(stream)
    });
    let mut events = Vec::new();
    let accepted = loop {
        driver.wait(Some(PATIENCE), &mut events)?;
        driver.flush();
        let received = events.iter().find_map(|event| match event {
            Event::Received { token, .. } => Some(*token),
            _ => None,
        });
        if let Some(token) = received {
            break driver.detach(token)?.stream;
        }
    };
    Ok((accepted, dialling.join().expect("no panic")?))
}

fn cpu() -> Duration {
    let now = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(now.tv_sec.unsigned_abs(), u32::try_from(now.tv_nsec).unwrap_or(0))
}

/// Sends `total` bytes in frames of `frame`; wall time, and CPU time of both threads.
fn measure(
    ends: Option<&[Arc<Credentials>; 2]>,
    frame: usize,
    total: usize,
) -> io::Result<[Duration; 3]> {
    let (master, replica) = link(ends)?;
    let (_, mut output) = master.split()?;
    let (mut input, _) = replica.split()?;
    let begin = Instant::now();
    let sending = thread::spawn(move || -> io::Result<Duration> {
        let (begin, header, payload) = (cpu(), [7; 9], vec![42; frame]);
        for _ in 0..total / frame {
            let mut slices = [IoSlice::new(&header), IoSlice::new(&payload)];
            let mut left = slices.as_mut_slice();
            while !left.is_empty() {
                let count = output.write_vectored(left)?;
                IoSlice::advance_slices(&mut left, count);
            }
        }
        output.socket().shutdown(std::net::Shutdown::Write)?;
        Ok(cpu() - begin)
    });
    let (began, mut buffer) = (cpu(), vec![0; READ_BYTES]);
    while input.read(&mut buffer)? > 0 {}
    let received = cpu() - began;
    Ok([begin.elapsed(), sending.join().expect("no panic")?, received])
}

fn main() -> io::Result<()> {
    let megabytes = std::env::args().nth(1).and_then(|text| text.parse().ok()).unwrap_or(1024);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = UnixMs(u64::try_from(now.as_millis()).unwrap_or(0));
    let authority = Authority::create(CLUSTER, now).expect("an authority");
    let ends = [1, 2].map(|node| credentials(&authority, node, now));
    let mut out = io::stdout().lock();
    writeln!(out, "frame      link    MB/s   master us/MB   replica us/MB")?;
    for frame in [1 << 10, 16 << 10, 256 << 10, 1 << 20] {
        for (name, ends) in [("plain", None), ("TLS", Some(&ends))] {
            let [wall, master, replica] = measure(ends, frame, megabytes << 20)?;
            let each = |time: Duration| time.as_secs_f64() * 1e6 / megabytes as f64;
            let speed = megabytes as f64 / wall.as_secs_f64();
            writeln!(
                out,
                "{:>4} KiB  {name:<6} {speed:>6.0} {:>12.0} {:>15.0}",
                frame >> 10,
                each(master),
                each(replica)
            )?;
        }
    }
    Ok(())
}
