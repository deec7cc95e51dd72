//! The address of this host, which may change between starts.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::{fs, io};

/// Addresses that are reserved for documentation (RFC 5737, RFC 3849), so only a default route leads there.
const OUTSIDE: [&str; 2] = ["203.0.113.1:9", "[2001:db8::1]:9"];

/// The address of this host from which `server` is reached. Nothing is sent.
pub(crate) fn towards(server: SocketAddr) -> io::Result<IpAddr> {
    let any: SocketAddr =
        if server.is_ipv4() { ([0; 4], 0).into() } else { ([0_u16; 8], 0).into() };
    let socket = UdpSocket::bind(any)?;
    socket.connect(server)?;
    Ok(socket.local_addr()?.ip())
}

/// `--listen auto`: the address of the default route, else the address of the machine's name, else 127.0.0.1.
pub(crate) fn automatic() -> IpAddr {
    let routed = OUTSIDE.iter().find_map(|outside| towards(outside.parse().ok()?).ok());
    let named = || {
        let name = fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
        (name.trim(), 0).to_socket_addrs().ok()?.map(|at| at.ip()).find(|ip| !is_gone(*ip))
    };
    routed.or_else(named).unwrap_or(Ipv4Addr::LOCALHOST.into())
}

/// The new address of a config server: `--listen`, if the host no longer has the address `known`.
pub(crate) fn after_move(known: IpAddr, listen: Option<IpAddr>) -> Option<IpAddr> {
    // A loopback address means that the network is not up yet.
    listen.filter(|ip| is_gone(known) && !ip.is_loopback() && !is_gone(*ip))
}

/// In a container: the address of the console at `url` for a user who has published or forwarded its port.
pub(crate) fn forwarded_url(url: &str) -> Option<String> {
    let (scheme, address) = url.split_once("://")?;
    let address = address.parse::<SocketAddr>().ok().filter(|it| !it.ip().is_loopback())?;
    machine::is_container().then(|| format!("{scheme}://localhost:{}", address.port()))
}

fn is_gone(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}
