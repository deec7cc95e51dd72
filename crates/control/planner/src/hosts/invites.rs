//! Invitations: tokens by which hosts may join, for as many hosts as each says.

use std::collections::BTreeSet;

use api::{EventKind, InviteStatus};
use base::UnixMs;

use crate::hosts::model::{INVITES_COUNT_MAX, Invite, InviteUse};
use crate::state::{Command, Rejected, State};

impl State {
    /// The invitation `id`, unless its time is over.
    pub fn invite(&self, id: &str, now: UnixMs) -> Option<&Invite> {
        self.invites.get(id).filter(|invite| invite.expires > now)
    }

    /// Those whose time is not over, the next to expire first.
    pub fn open_invites(&self, now: UnixMs) -> Vec<InviteStatus> {
        let open = self.invites.iter().filter(|(_, invite)| invite.expires > now);
        let mut open: Vec<InviteStatus> = open
            .map(|(id, invite)| {
                let uses = self.invite_uses.get(id);
                InviteStatus {
                    id: id.clone(),
                    expires_at_ms: invite.expires,
                    hosts: uses.map(|uses| uses.hosts_max),
                    joined: uses.map(|u| u.joined.iter().cloned().collect()).unwrap_or_default(),
                }
            })
            .collect();
        open.sort_by_key(|invite| invite.expires_at_ms);
        open
    }

    pub(crate) fn change_invites(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::Invite { id, invite } => self.add_invite(at, id, invite),
            Command::InviteHosts { id, invite, hosts } => {
                self.forget_used(at);
                let event = self.add_invite(at, id, invite)?;
                let uses = InviteUse { hosts_max: *hosts, joined: BTreeSet::new() };
                self.invite_uses.insert(id.clone(), uses);
                Ok(event)
            }
            Command::UseInvite { id, by } => self.use_invite(id, by).map(|()| None),
            Command::WithdrawInvite { id } => {
                if self.invites.remove(id).is_none() {
                    return Err(Rejected::NotFound(format!("invitation {id}")));
                }
                self.invite_uses.remove(id);
                let message = format!("token {id}... was withdrawn");
                Ok(Some(self.leave_event(at, EventKind::HostInvited, None, message)))
            }
            other => unreachable!("{other:?} is about no invitation"),
        }
    }

    fn add_invite(
        &mut self,
        at: UnixMs,
        id: &str,
        invite: &Invite,
    ) -> Result<Option<u64>, Rejected> {
        self.invites.retain(|_, other| other.expires > at);
        if self.invites.contains_key(id) {
            return Err(Rejected::Conflict(format!("there is an invitation {id} already")));
        }
        if self.invites.len() >= INVITES_COUNT_MAX {
            let text = format!(
                "{INVITES_COUNT_MAX} invitations are open; withdraw one (`pollux host invitations` lists them), or wait until one expires"
            );
            return Err(Rejected::Conflict(text));
        }
        self.invites.insert(id.to_owned(), invite.clone());
        let message = format!("hosts may join with token {id}...");
        Ok(Some(self.leave_event(at, EventKind::HostInvited, None, message)))
    }

    /// Makes room where only tokens that are used up, or whose time is over, take it.
    fn forget_used(&mut self, at: UnixMs) {
        self.invites.retain(|_, invite| invite.expires > at);
        self.invite_uses.retain(|id, _| self.invites.contains_key(id));
        if self.invites.len() < INVITES_COUNT_MAX {
            return;
        }
        let used = self.invite_uses.iter().find(|(_, uses)| uses.is_used_up());
        if let Some(id) = used.map(|(id, _)| id.clone()) {
            self.invites.remove(&id);
            self.invite_uses.remove(&id);
        }
    }

    /// Counts `by` among those that came with the token. It counts once, also when it asks again because an answer was lost.
    pub(crate) fn use_invite(&mut self, id: &str, by: &str) -> Result<(), Rejected> {
        let Some(uses) = self.invite_uses.get_mut(id) else { return Ok(()) };
        if uses.is_used_up() && !uses.joined.contains(by) {
            let text = format!(
                "the token was for {} hosts, which have joined; make a new one with `pollux host invite`",
                uses.hosts_max
            );
            return Err(Rejected::Conflict(text));
        }
        uses.joined.insert(by.to_owned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Proposal;

    fn apply(state: &mut State, command: Command) -> Result<(), Rejected> {
        state.apply(&Proposal { at: UnixMs(1), command }).map(drop)
    }

    fn invite(id: usize, hosts: u32) -> Command {
        let invite = Invite { hash: String::new(), expires: UnixMs(10) };
        Command::InviteHosts { id: id.to_string(), invite, hosts }
    }

    fn join(id: &str, by: &str) -> Command {
        Command::UseInvite { id: id.into(), by: by.into() }
    }

    #[test]
    fn a_token_lets_in_as_many_as_it_says() {
        let mut state = State::default();
        apply(&mut state, invite(1, 2)).expect("room");
        for by in ["a", "b", "a"] {
            apply(&mut state, join("1", by)).expect(by);
        }
        let refused = apply(&mut state, join("1", "c")).expect_err("a third");
        assert!(refused.to_string().contains("for 2 hosts"), "{refused}");
        let open = state.open_invites(UnixMs(1));
        assert_eq!((open[0].hosts, open[0].joined.len()), (Some(2), 2));
        assert!(state.open_invites(UnixMs(10)).is_empty(), "its time is over");
    }

    #[test]
    fn tokens_that_are_used_up_or_withdrawn_make_room() {
        let mut state = State::default();
        for id in 0..INVITES_COUNT_MAX {
            apply(&mut state, invite(id, 1)).expect("room");
        }
        let refused = apply(&mut state, invite(100, 1)).expect_err("full");
        assert!(refused.to_string().contains("pollux host invitations"), "{refused}");
        apply(&mut state, Command::WithdrawInvite { id: "7".into() }).expect("it is open");
        assert!(apply(&mut state, Command::WithdrawInvite { id: "7".into() }).is_err());
        apply(&mut state, invite(100, 1)).expect("room again");
        apply(&mut state, join("9", "a")).expect("a host");
        apply(&mut state, invite(101, 1)).expect("the one that is used up goes");
        assert!(!state.invites.contains_key("9") && state.invites.len() == INVITES_COUNT_MAX);
    }
}
