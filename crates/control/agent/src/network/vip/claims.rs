//! The addresses that this host has, or is about to have, for its masters.
//!
//! ```text
//!   Idle --> Asking: has a neighbour the address? --none for ASK_MS--> Held, renewed every RENEW_MS
//!     ^         |                                                            |
//!     +---------+------------------- any trouble: AGAIN_MS later ------------+
//! ```
//!
//! A routed address skips the question: the loopback interface has no neighbours.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use api::Vips;
use base::Tick;

use super::interface::{Ear, Interface, Surroundings};
use super::netlink;

/// The kernel takes an address away that was not renewed for this long, s. That is no longer than a lease: the next master finds the
/// address free, even if the old one's host has lost its agent as well.
pub(super) const LIFETIME_S: u32 = 2;
pub(super) const RENEW_MS: u64 = 500;
/// Announcements are lost now and then, so some of the renewals repeat them.
const ANNOUNCEMENTS: u32 = 5;
/// After these, one renewal of this many repeats them: whatever has misled neighbours is mended in ten seconds.
const ANNOUNCE_EVERY: u32 = 20;
/// In a local network answers take less than a millisecond; a busy neighbour takes longer.
pub(super) const ASK_MS: u64 = 100;
/// Pause after trouble.
const AGAIN_MS: u64 = 500;
/// An address that another machine still has after this time, ms, is not about to be given up by the host of the last master.
pub(super) const GIVEN_UP_MS: u64 = 4000;
/// Interfaces come and go, and rights do.
const LOOK_AROUND_MS: u64 = 5000;

#[derive(Debug, Default)]
pub(super) struct Claims {
    claims: BTreeMap<Ipv4Addr, Claim>,
    surroundings: Surroundings,
    looked: Option<Tick>,
    routed: BTreeSet<Ipv4Addr>,
}

#[derive(Debug)]
struct Claim {
    begun: Tick,
    stage: Stage,
    /// Why the host has not got it; kept until it has.
    trouble: Option<String>,
}

#[derive(Debug)]
enum Stage {
    Idle { until: Tick },
    Asking { ear: Ear, since: Tick },
    Held { interface: Interface, renewed: Tick, announced: u32 },
}

impl Claims {
    pub(super) fn is_empty(&self) -> bool {
        self.claims.is_empty()
    }

    /// Looks at the interfaces anew, if it was long ago.
    pub(super) fn look_around(&mut self, now: Tick) {
        if self.looked.is_some_and(|at| now.ms_since(at) < LOOK_AROUND_MS) {
            return;
        }
        self.looked = Some(now);
        match Surroundings::look() {
            Ok(surroundings) => self.surroundings = surroundings,
            Err(error) => tracing::warn!(%error, "the interfaces of this host are not known"),
        }
    }

    /// For people, and for those who decide where masters can be.
    pub(super) fn told(&self) -> Vips {
        let held = |(address, claim): (&Ipv4Addr, &Claim)| {
            matches!(claim.stage, Stage::Held { .. }).then_some(*address)
        };
        let trouble = |(address, claim): (&Ipv4Addr, &Claim)| {
            claim.trouble.clone().map(|trouble| (*address, trouble))
        };
        Vips {
            held: self.claims.iter().filter_map(held).collect(),
            troubles: self.claims.iter().filter_map(trouble).collect(),
            ..self.surroundings.told()
        }
    }

    /// Says which addresses are routed.
    pub(super) fn route(&mut self, routed: &BTreeSet<Ipv4Addr>) {
        if self.routed != *routed {
            self.routed.clone_from(routed);
        }
    }

    /// Takes away what nobody serves at any more. What is `open` and not `wanted` is about to be closed.
    pub(super) fn release(&mut self, open: &BTreeSet<Ipv4Addr>, wanted: &BTreeSet<Ipv4Addr>) {
        self.claims.retain(|address, claim| {
            let Stage::Held { interface, .. } = &claim.stage else {
                return wanted.contains(address);
            };
            // An address that changes its kind moves to another interface.
            let is_misplaced = wanted.contains(address)
                && interface.is_loopback() != self.routed.contains(address);
            if open.contains(address) && !is_misplaced {
                return true;
            }
            match netlink::remove(interface.number(), &interface.label(), *address) {
                Ok(()) => {
                    tracing::info!(%address, interface = interface.name(), "address taken away");
                }
                // It ends by itself.
                Err(error) => tracing::warn!(%address, %error, "address not taken away"),
            }
            false
        });
    }

    /// Takes every claim a step further.
    pub(super) fn advance(&mut self, wanted: &BTreeSet<Ipv4Addr>, now: Tick) {
        for address in wanted {
            self.claims.entry(*address).or_insert_with(|| {
                // What was true of the interfaces some seconds ago may have changed since.
                self.looked = None;
                Claim { begun: now, stage: Stage::Idle { until: now }, trouble: None }
            });
        }
        for (address, claim) in &mut self.claims {
            if claim.has_lapsed(now) {
                tracing::warn!(%address, "not renewed in time");
                claim.stage = Stage::Idle { until: now };
                self.looked = None;
            }
        }
        self.look_around(now);
        for (address, claim) in &mut self.claims {
            let is_routed = self.routed.contains(address);
            if let Err(trouble) = claim.advance((*address, is_routed), &self.surroundings, now) {
                claim.stage = Stage::Idle { until: now.plus_ms(AGAIN_MS) };
                claim.note(*address, trouble);
                // Whatever was true of the interfaces is not certain any more.
                self.looked = None;
            }
        }
    }
}

/// Why there is no address.
struct Trouble(String);

impl Claim {
    /// This agent did not run for so long that the kernel has taken the address away, and another host may have it.
    fn has_lapsed(&self, now: Tick) -> bool {
        match &self.stage {
            Stage::Held { renewed, .. } => now.ms_since(*renewed) >= 1000 * u64::from(LIFETIME_S),
            Stage::Idle { .. } | Stage::Asking { .. } => false,
        }
    }

    fn advance(
        &mut self,
        (address, is_routed): (Ipv4Addr, bool),
        surroundings: &Surroundings,
        now: Tick,
    ) -> Result<(), Trouble> {
        let failed =
            |what: &'static str| move |error: std::io::Error| Trouble(format!("{what}: {error}"));
        match &mut self.stage {
            Stage::Idle { until } if now < *until => Ok(()),
            Stage::Idle { .. } if is_routed => {
                let interface = surroundings.loopback_for(address).map_err(Trouble)?;
                self.take(interface, 0, address, now)
            }
            Stage::Idle { .. } => {
                let interface = surroundings.interface_for(address).map_err(Trouble)?;
                // Left by an earlier agent, or nobody is there who could have it.
                if surroundings.has_for_master(address) || !interface.has_neighbours() {
                    return self.take(interface, 0, address, now);
                }
                let ear = Ear::open(interface).map_err(failed("neighbours cannot be asked"))?;
                ear.ask(address).map_err(failed("neighbours cannot be asked"))?;
                self.stage = Stage::Asking { ear, since: now };
                Ok(())
            }
            Stage::Asking { ear, since } => {
                if let Some(card) = ear.owner(address).map_err(failed("no word of neighbours"))? {
                    if now.ms_since(self.begun) >= GIVEN_UP_MS {
                        let text = format!("another machine has this address ({card})");
                        return Err(Trouble(text));
                    }
                    *since = now;
                }
                if now.ms_since(*since) < ASK_MS {
                    // Questions are lost now and then.
                    return ear.ask(address).map_err(failed("neighbours cannot be asked"));
                }
                let interface = ear.interface().clone();
                self.take(interface, 0, address, now)
            }
            Stage::Held { renewed, .. } if now.ms_since(*renewed) < RENEW_MS => Ok(()),
            Stage::Held { interface, announced, .. } => {
                let (interface, announced) = (interface.clone(), *announced);
                self.take(interface, announced, address, now)
            }
        }
    }

    /// Gives the address to the interface, for a while.
    fn take(
        &mut self,
        interface: Interface,
        announced: u32,
        address: Ipv4Addr,
        now: Tick,
    ) -> Result<(), Trouble> {
        let added = netlink::add(interface.number(), &interface.label(), address, LIFETIME_S);
        added
            .map_err(|error| Trouble(format!("{} does not take it: {error}", interface.name())))?;
        if announced == 0 {
            tracing::info!(%address, interface = interface.name(), "address taken");
        }
        if (announced < ANNOUNCEMENTS || announced.is_multiple_of(ANNOUNCE_EVERY))
            && let Err(error) = interface.announce(address)
        {
            tracing::warn!(%address, %error, "address not announced: neighbours find it late");
        }
        let announced = announced.wrapping_add(1).max(1);
        self.stage = Stage::Held { interface, renewed: now, announced };
        self.trouble = None;
        Ok(())
    }

    fn note(&mut self, address: Ipv4Addr, Trouble(trouble): Trouble) {
        if self.trouble.as_ref() != Some(&trouble) {
            tracing::error!(%address, trouble, "this host does not get the address of an instance");
            self.trouble = Some(trouble);
        }
    }
}
