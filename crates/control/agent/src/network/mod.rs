//! The host's network: virtual IP addresses, relays, ports of other programs, and the cuts of drills.

pub(crate) mod cut;
pub(crate) mod listeners;
pub(crate) mod netlink;
pub(crate) mod relay;
pub(crate) mod vip;
