//! The newest entries of the audit log. Config servers copy them to disk, and keep them there for longer.

use api::AuditEntry;
use base::UnixMs;

use crate::users::model::{AUDIT_COUNT_MAX, AuditState};

impl AuditState {
    pub(crate) fn note(&mut self, at: UnixMs, entry: &AuditEntry) {
        self.made += 1;
        self.entries.push_back(AuditEntry { number: self.made, at_ms: at, ..entry.clone() });
        while self.entries.len() > AUDIT_COUNT_MAX {
            self.entries.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{AdministrationChange, Command, Proposal, State};

    #[test]
    fn entries_get_numbers_and_times_and_change_no_order() {
        let mut state = State::default();
        let entry = AuditEntry {
            who: "alice".into(),
            from: "10.0.0.9".into(),
            what: "DELETE /v1/instances/shop".into(),
            instance: Some("shop".into()),
            result: "ok".into(),
            ..AuditEntry::default()
        };
        let command = Command::ChangeAdministration(AdministrationChange::Audit(Box::new(entry)));
        for at in 1..=300 {
            let proposal = Proposal { at: UnixMs(at), command: command.clone() };
            let applied = state.apply(&proposal).expect("nothing refuses it");
            assert_eq!((applied.revision, applied.event), (0, None));
        }
        let AuditState { entries, made } = &state.audit;
        assert_eq!((entries.len(), *made), (AUDIT_COUNT_MAX, 300));
        let ends = [entries.front(), entries.back()].map(|it| it.map(|it| (it.number, it.at_ms.0)));
        assert_eq!(ends, [Some((45, 45)), Some((300, 300))]);
        let restored = state.after_loss();
        assert!(restored.audit.made > 1_000_000, "numbers that were given since are left out");
    }
}
