//! Which machine a host is. A name may be given to another machine after a removal; the identity that an agent makes once is never
//! given again, and names the sender of each of its messages.
//!
//! Agents of older versions name no identity. They speak for their host as long as no other machine had its name.

use api::EventKind;
use base::UnixMs;

use crate::hosts::model::{Machine, Speaker};
use crate::state::{Command, Rejected, State};

impl State {
    /// Who it is that reports as `host`.
    pub fn speaker(&self, host: &str, machine: Option<&str>) -> Speaker {
        match (self.machines.get(host), machine) {
            (Some(known), Some(theirs)) if known.id == theirs => Speaker::Known,
            (Some(known), _) if known.is_successor => Speaker::Former,
            (_, Some(_)) => Speaker::New,
            (_, None) => Speaker::Known,
        }
    }

    pub(crate) fn change_machines(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        match command {
            Command::NoteMachine { host, machine } => {
                if !self.hosts.contains_key(host) {
                    return Err(Rejected::NotFound(format!("host {host}")));
                }
                if self.speaker(host, Some(machine)) != Speaker::New {
                    return Err(Rejected::Conflict(format!("the machine of {host} is known")));
                }
                let known = Machine { id: machine.clone(), is_successor: false };
                self.machines.insert(host.clone(), known);
                Ok(None)
            }
            Command::AdmitMachine { invite, host, place, machine } => {
                let before = self.machines.get(host);
                let is_same = before.is_some_and(|known| known.id == *machine);
                let had_other = (!is_same && self.hosts.contains_key(host))
                    || self.removed_hosts.contains(host);
                let is_successor = had_other || before.is_some_and(|known| known.is_successor);
                self.check_admission(at, invite, host)?;
                self.use_invite(invite, host)?;
                let event = self.admit_host(at, invite, host, place)?;
                self.machines.insert(host.clone(), Machine { id: machine.clone(), is_successor });
                Ok(event)
            }
            Command::ClaimHost { host, place, machine } => {
                let is_successor =
                    self.hosts.contains_key(host) || self.removed_hosts.contains(host);
                let joined = self.insert_host(at, host, place)?;
                self.machines.insert(host.clone(), Machine { id: machine.clone(), is_successor });
                let message = format!("host {host} is back with an empty directory");
                Ok(joined
                    .or_else(|| Some(self.leave_event(at, EventKind::HostJoined, None, message))))
            }
            other => unreachable!("{other:?} is about no machine"),
        }
    }
}

#[cfg(test)]
mod tests {
    use api::Place;

    use super::*;
    use crate::hosts::model::Invite;
    use crate::state::Proposal;

    fn apply(state: &mut State, command: Command) {
        state.apply(&Proposal { at: UnixMs(1), command }).expect("a good command");
    }

    fn note(machine: &str) -> Command {
        Command::NoteMachine { host: "b".into(), machine: machine.into() }
    }

    #[test]
    fn a_removed_machine_does_not_speak_for_its_successor() {
        let mut state = State::default();
        apply(&mut state, Command::JoinHost { host: "b".into(), place: Place::default() });
        assert_eq!(state.speaker("b", Some("old")), Speaker::New);
        apply(&mut state, note("old"));
        assert_eq!(state.speaker("b", Some("old")), Speaker::Known);
        assert_eq!(state.speaker("b", None), Speaker::Known, "it went back to an older version");
        assert_eq!(state.speaker("b", Some("other")), Speaker::New);

        apply(&mut state, Command::RemoveHost { host: "b".into(), lost: true });
        let invite = Invite { hash: String::new(), expires: UnixMs(10) };
        apply(&mut state, Command::InviteHosts { id: "1".into(), invite, hosts: 1 });
        let admit = Command::AdmitMachine {
            invite: "1".into(),
            host: "b".into(),
            place: Place::default(),
            machine: "new".into(),
        };
        apply(&mut state, admit.clone());
        // It did not hear the answer.
        apply(&mut state, admit);
        assert_eq!(state.speaker("b", Some("new")), Speaker::Known);
        assert_eq!(state.speaker("b", Some("old")), Speaker::Former);
        assert_eq!(state.speaker("b", None), Speaker::Former, "the old one, of an older version");
        let command = note("old");
        assert!(state.apply(&Proposal { at: UnixMs(1), command }).is_err());
    }
}
