//! The interfaces of this host, and the conversation with its neighbours (ARP, RFC 5227).

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd as _, OwnedFd};

use api::{Network, Vips};
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::{LinkAddr, bind};
use rustix::net::{
    AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send, socket_with,
};

use super::netlink;

/// Ends the label of an address that belongs to a master, so that nobody takes it for an own one of the host.
const MARK: &str = ":pollux";
/// The longest label that the kernel takes.
const LABEL_BYTES_MAX: usize = 15;
/// Frames that are read at one look: whoever floods the network does not hold us up.
const FRAMES_COUNT_MAX: usize = 256;
/// `ETH_P_ARP`.
const ARP: u16 = 0x0806;
const FRAME_BYTES: usize = 42;

const NO_RIGHT: &str =
    "its agent may not change interfaces (it needs root, or CAP_NET_ADMIN and CAP_NET_RAW)";

#[derive(Clone, Debug)]
pub(super) struct Interface {
    name: String,
    /// Its number, and where it has one its hardware address.
    link: LinkAddr,
    has_neighbours: bool,
    is_loopback: bool,
}

impl Interface {
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn number(&self) -> u32 {
        u32::try_from(self.link.ifindex()).expect("the kernel counts interfaces by 32 bits")
    }

    /// That of its addresses for masters.
    pub(super) fn label(&self) -> String {
        let kept = self.name.chars().take(LABEL_BYTES_MAX - MARK.len());
        kept.chain(MARK.chars()).collect()
    }

    /// There may be somebody who has an address, or asks for it.
    pub(super) fn has_neighbours(&self) -> bool {
        self.has_neighbours
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.is_loopback
    }

    /// Tells the neighbours that `address` is here now.
    pub(super) fn announce(&self, address: Ipv4Addr) -> io::Result<()> {
        if !self.has_neighbours {
            return Ok(());
        }
        // Of protocol 0: it hears nothing.
        let socket = self.socket(None)?;
        send(&socket, &self.frame(address, address), SendFlags::empty())?;
        Ok(())
    }

    fn socket(&self, protocol: Option<Protocol>) -> io::Result<OwnedFd> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(AddressFamily::PACKET, SocketType::RAW, flags, protocol)?;
        bind(socket.as_raw_fd(), &self.link)?;
        Ok(socket)
    }

    /// To everybody: who has `target`? tell `sender`.
    pub(super) fn frame(&self, sender: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
        let card = self.link.addr().unwrap_or_default();
        let mut frame = vec![0xff; 6];
        frame.extend(card);
        frame.extend(ARP.to_be_bytes());
        // About IPv4 over Ethernet: a request.
        frame.extend([0, 1, 0x08, 0x00, 6, 4, 0, 1]);
        frame.extend(card);
        frame.extend(sender.octets());
        frame.extend([0; 6]);
        frame.extend(target.octets());
        frame
    }
}

/// Hears what neighbours say of addresses.
#[derive(Debug)]
pub(super) struct Ear {
    interface: Interface,
    socket: OwnedFd,
}

impl Ear {
    pub(super) fn open(interface: Interface) -> io::Result<Ear> {
        let arp = std::num::NonZero::new(u32::from(ARP.to_be())).map(Protocol::from_raw);
        let socket = interface.socket(arp)?;
        Ok(Ear { interface, socket })
    }

    pub(super) fn interface(&self) -> &Interface {
        &self.interface
    }

    /// Asks who has the address, without saying that we want it.
    pub(super) fn ask(&self, address: Ipv4Addr) -> io::Result<()> {
        let question = self.interface.frame(Ipv4Addr::UNSPECIFIED, address);
        send(&self.socket, &question, SendFlags::empty())?;
        Ok(())
    }

    /// The hardware address of another one who has said that the address is his.
    pub(super) fn owner(&self, address: Ipv4Addr) -> io::Result<Option<String>> {
        let own = self.interface.link.addr().unwrap_or_default();
        for _ in 0..FRAMES_COUNT_MAX {
            let mut frame = [0_u8; FRAME_BYTES];
            let length = match recv(&self.socket, &mut frame[..], RecvFlags::empty()) {
                Ok((length, _)) => length,
                Err(rustix::io::Errno::AGAIN) => return Ok(None),
                Err(error) => return Err(error.into()),
            };
            let (card, sender) = (&frame[22..28], &frame[28..32]);
            if length == FRAME_BYTES && sender == address.octets() && card != own {
                let digits: Vec<String> = card.iter().map(|byte| format!("{byte:02x}")).collect();
                return Ok(Some(digits.join(":")));
            }
        }
        Ok(None)
    }
}

/// What this host is connected to, at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct Surroundings {
    interfaces: Vec<(Network, Interface)>,
    /// The loopback interface, if it is up, and the host's own addresses there.
    loopback: Option<Interface>,
    on_loopback: Vec<Ipv4Addr>,
    /// What it has for masters.
    for_masters: Vec<Ipv4Addr>,
    obstacle: Option<String>,
}

impl Surroundings {
    pub(super) fn look() -> io::Result<Surroundings> {
        let all: Vec<InterfaceAddress> = getifaddrs()?.collect();
        let mut found = Surroundings::default();
        for one in &all {
            let is_up = one.flags.contains(InterfaceFlags::IFF_UP);
            let is_loopback = one.flags.contains(InterfaceFlags::IFF_LOOPBACK);
            let Some(network) = network(one).filter(|_| is_up) else { continue };
            if one.interface_name.ends_with(MARK) {
                // A routed address was never checked with the neighbours.
                found.for_masters.extend((!is_loopback).then_some(network.address));
                continue;
            }
            // An address with a label (`eth0:1`) is listed under that.
            let name = one.interface_name.split(':').next().unwrap_or_default();
            let links = all.iter().filter(|other| other.interface_name == name);
            let link = links.filter_map(|one| one.address?.as_link_addr().copied()).next();
            let Some(link) = link else { continue };
            let has_neighbours =
                !is_loopback && !one.flags.contains(InterfaceFlags::IFF_NOARP) && link.halen() == 6;
            let interface = Interface { name: name.to_owned(), link, has_neighbours, is_loopback };
            if is_loopback {
                found.loopback = Some(interface);
                found.on_loopback.extend(Some(network.address).filter(|own| !own.is_loopback()));
            } else {
                found.interfaces.push((network, interface));
            }
        }
        found.obstacle = match netlink::may_change().and_then(|()| may_speak()) {
            Ok(()) => None,
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Some(NO_RIGHT.into()),
            Err(error) => Some(format!("its agent cannot change interfaces: {error}")),
        };
        Ok(found)
    }

    pub(super) fn told(&self) -> Vips {
        Vips {
            networks: self.interfaces.iter().map(|(network, _)| *network).collect(),
            loopback: self.on_loopback.clone(),
            obstacle: self.obstacle.clone(),
            ..Vips::default()
        }
    }

    /// Where an address belongs; if nowhere, why.
    pub(super) fn interface_for(&self, address: Ipv4Addr) -> Result<Interface, String> {
        if let Some(obstacle) = self.told().obstacle_to(address) {
            return Err(obstacle);
        }
        let fitting = self.interfaces.iter().filter(|(network, _)| network.covers(address));
        let closest = fitting.max_by_key(|(network, _)| network.bits);
        closest.map(|(_, interface)| interface.clone()).ok_or_else(|| "no interface".to_owned())
    }

    /// The same for a routed address. An own address of the host must be refused: a claim would give it a lifetime.
    pub(super) fn loopback_for(&self, address: Ipv4Addr) -> Result<Interface, String> {
        if let Some(obstacle) = self.told().obstacle_to_routed(address) {
            return Err(obstacle);
        }
        self.loopback.clone().ok_or_else(|| "the loopback interface is down".to_owned())
    }

    /// The host has the address already, and not as its own.
    pub(super) fn has_for_master(&self, address: Ipv4Addr) -> bool {
        self.for_masters.contains(&address)
    }
}

/// Whether ARP may be spoken at all.
fn may_speak() -> io::Result<()> {
    socket_with(AddressFamily::PACKET, SocketType::RAW, SocketFlags::CLOEXEC, None)?;
    Ok(())
}

fn network(one: &InterfaceAddress) -> Option<Network> {
    let address = one.address?.as_sockaddr_in()?.ip();
    let mask = one.netmask?.as_sockaddr_in()?.ip();
    Some(Network { address, bits: u8::try_from(u32::from(mask).count_ones()).ok()? })
}
