//! Who may operate the cluster: people with their sessions and links, programs with their tokens, and the provider of
//! OpenID Connect.
//!
//! ```text
//!   password, link, provider --SignIn--> session --each request--> the rights that the person has now
//! ```
//!
//! Invariants
//! - Of a session, a link and a token only a SHA-256 is kept, of a password only its Argon2 hash.
//! - A session has no rights of its own, and ends with its person.
//! - Once an administrator of the whole cluster can sign in, there is always one who can.
//! - Everything has a bound, and what is over is removed with the next change.

use api::{Person, PersonRole};
use base::UnixMs;

use crate::state::{Rejected, State};
use crate::users::model::{
    PeopleChange, PeopleState, PersonChange, PersonState, Proof, Provider, Session, SignInLink,
    TokenState,
};

const PEOPLE_COUNT_MAX: usize = 500;
const TOKENS_COUNT_MAX: usize = 200;
/// Open sessions of one person, and of all. The oldest makes room for the next.
const SESSIONS_OF_PERSON_MAX: usize = 10;
const SESSIONS_COUNT_MAX: usize = 1000;
/// The one that would end first makes room for the next.
const LINKS_COUNT_MAX: usize = 100;

/// The claim that a provider has verified: see [`Provider::claim`].
const EMAIL: &str = "email";

/// A session ends after 7 days, or when it was not used for 8 hours.
const SESSION_MS: u64 = 7 * 86_400_000;
const IDLE_MS: u64 = 8 * 3_600_000;
/// When a session was last used is written down this often.
const USED_EVERY_MS: u64 = 15 * 60_000;

impl PersonState {
    fn new(role: PersonRole, at: UnixMs) -> PersonState {
        PersonState {
            role,
            password: None,
            instances: Vec::new(),
            sees_data: true,
            created: at,
            last_sign_in: None,
            subject: None,
        }
    }
}

impl Session {
    fn is_good(&self, now: UnixMs) -> bool {
        // The last use may be that much later than what is written down.
        now < self.until && now < self.used.plus_ms(IDLE_MS + USED_EVERY_MS)
    }

    /// Whether it is time to write down that it is in use.
    pub fn is_use_due(&self, now: UnixMs) -> bool {
        now >= self.used.plus_ms(USED_EVERY_MS)
    }
}

impl PeopleState {
    /// A session that has not ended, and whose it is.
    pub fn session(&self, hash: &str, now: UnixMs) -> Option<(&Session, &PersonState)> {
        let session = self.sessions.get(hash).filter(|session| session.is_good(now))?;
        Some((session, self.people.get(&session.person)?))
    }

    pub fn link(&self, hash: &str, now: UnixMs) -> Option<&SignInLink> {
        self.links.get(hash).filter(|link| now < link.until)
    }

    pub fn token(&self, id: &str, now: UnixMs) -> Option<&TokenState> {
        self.tokens.get(id).filter(|token| now < token.until)
    }

    /// What may be shown of a person.
    pub fn person(&self, name: &str) -> Option<Person> {
        self.people.get(name).map(|person| Person {
            name: name.to_owned(),
            role: person.role,
            instances: person.instances.clone(),
            sees_data: person.sees_data,
            has_password: person.password.is_some(),
            created_ms: person.created,
            last_sign_in_ms: person.last_sign_in,
        })
    }

    pub fn has_password(&self) -> bool {
        self.people.values().any(|person| person.password.is_some())
    }

    /// Whether somebody can sign in who may do everything.
    fn has_administrator(&self) -> bool {
        self.people.values().any(|person| {
            let is_known_there = self.provider.is_some() && person.subject.is_some();
            person.role == PersonRole::Administrator
                && person.instances.is_empty()
                && (person.password.is_some() || is_known_there)
        })
    }

    /// After the state was put back to an older copy: sessions that have ended since must not go on.
    pub(crate) fn forget_sessions(&mut self) {
        self.sessions.clear();
        self.links.clear();
    }

    fn forget_expired(&mut self, now: UnixMs) {
        self.sessions.retain(|_, session| session.is_good(now));
        self.links.retain(|_, link| now < link.until);
    }

    /// Makes a change, unless nobody who may do everything could sign in after it.
    fn keep_administrator(
        &mut self,
        change: impl FnOnce(&mut PeopleState),
    ) -> Result<(), Rejected> {
        let mut next = self.clone();
        change(&mut next);
        if self.has_administrator() && !next.has_administrator() {
            let text = "no administrator could sign in any more: first give another one a password";
            return Err(Rejected::Conflict(text.to_owned()));
        }
        *self = next;
        Ok(())
    }

    fn check_room(&self) -> Result<(), Rejected> {
        if self.people.len() < PEOPLE_COUNT_MAX {
            return Ok(());
        }
        Err(Rejected::Conflict(format!("there are {PEOPLE_COUNT_MAX} users; remove one first")))
    }

    fn set(
        &mut self,
        at: UnixMs,
        name: &str,
        change: &PersonChange,
        keeps: Option<&String>,
    ) -> Result<(), Rejected> {
        // People who change themselves may have been removed, or signed out, since they asked.
        if keeps.is_some_and(|session| !self.sessions.contains_key(session)) {
            return Err(Rejected::Conflict("the session has ended at this moment".to_owned()));
        }
        if !self.people.contains_key(name) {
            self.check_room()?;
        }
        self.keep_administrator(|next| {
            let person = next.people.entry(name.to_owned());
            let person = person.or_insert_with(|| PersonState::new(PersonRole::Viewer, at));
            person.role = change.role.unwrap_or(person.role);
            person.sees_data = change.sees_data.unwrap_or(person.sees_data);
            if let Some(instances) = &change.instances {
                person.instances.clone_from(instances);
            }
            if change.password.is_some() {
                person.password.clone_from(&change.password);
                next.sessions.retain(|hash, session| session.person != name || Some(hash) == keeps);
                next.links.retain(|_, link| link.person != name);
            }
        })
    }

    fn remove(&mut self, name: &str) -> Result<(), Rejected> {
        if !self.people.contains_key(name) {
            return Err(Rejected::NotFound(format!("user {name}")));
        }
        self.keep_administrator(|next| {
            next.people.remove(name);
            next.sessions.retain(|_, session| session.person != name);
            next.links.retain(|_, link| link.person != name);
        })
    }

    /// Whether `proof` is good for the person, who is added where that is allowed.
    fn accept(&mut self, at: UnixMs, name: &str, proof: &Proof) -> Result<(), Rejected> {
        let unknown = || Rejected::NotFound(format!("user {name}"));
        match proof {
            Proof::Password(hash) => {
                let person = self.people.get(name).ok_or_else(unknown)?;
                if person.password.as_ref() != Some(hash) {
                    let text = format!("the password of {name} was changed at this moment");
                    return Err(Rejected::Conflict(text));
                }
            }
            Proof::Link(hash) => {
                if self.links.get(hash).is_none_or(|link| link.person != name) {
                    let text = "the link was used already, or its time is over";
                    return Err(Rejected::Conflict(text.to_owned()));
                }
                if !self.people.contains_key(name) {
                    if !self.people.is_empty() {
                        return Err(unknown());
                    }
                    let first = PersonState::new(PersonRole::Administrator, at);
                    self.people.insert(name.to_owned(), first);
                }
                self.links.remove(hash);
            }
            Proof::OpenId { subject, role } => {
                let is_address = self.provider.as_ref().is_some_and(|it| it.claim == EMAIL);
                if !self.people.contains_key(name) {
                    let role = role.ok_or_else(unknown)?;
                    self.check_room()?;
                    self.people.insert(name.to_owned(), PersonState::new(role, at));
                }
                let person = self.people.get_mut(name).ok_or_else(unknown)?;
                if person.subject.as_ref().is_some_and(|known| known != subject) {
                    let text = format!(
                        "{name} is somebody else at the provider than before; an administrator may remove {name} and add them again"
                    );
                    return Err(Rejected::Conflict(text));
                }
                // Whoever may choose their name there would take the place of an administrator here.
                if person.subject.is_none() && person.password.is_some() && !is_address {
                    let text = format!(
                        "{name} has a password here, and may be somebody else at the provider; an administrator may remove {name} and add \
                         them without a password"
                    );
                    return Err(Rejected::Conflict(text));
                }
                person.subject = Some(subject.clone());
            }
            Proof::Session(hash) => {
                if self.session(hash, at).is_none_or(|(session, _)| session.person != name) {
                    return Err(Rejected::NotFound(
                        "session that has approved the sign-in".to_owned(),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Ends the oldest sessions where there are too many for one more of this person.
    fn make_room(&mut self, name: &str) {
        loop {
            let its = || self.sessions.iter().filter(|(_, session)| session.person == name);
            let is_full = its().count() >= SESSIONS_OF_PERSON_MAX;
            if !is_full && self.sessions.len() < SESSIONS_COUNT_MAX {
                return;
            }
            let oldest = self.sessions.iter().filter(|(_, it)| !is_full || it.person == name);
            let oldest = oldest.min_by_key(|(_, session)| session.created);
            let Some(hash) = oldest.map(|(hash, _)| hash.clone()) else { return };
            self.sessions.remove(&hash);
        }
    }

    fn sign_in(&mut self, hash: &str, mut session: Session, proof: &Proof) -> Result<(), Rejected> {
        let at = session.created;
        self.accept(at, &session.person, proof)?;
        if let Proof::Session(approver) = proof
            && let Some(approver) = self.sessions.get(approver)
        {
            session.until = approver.until;
        }
        if let Some(person) = self.people.get_mut(&session.person) {
            person.last_sign_in = Some(at);
        }
        self.make_room(&session.person);
        self.sessions.insert(hash.to_owned(), session);
        Ok(())
    }

    fn add_link(&mut self, hash: &str, link: &SignInLink) -> Result<(), Rejected> {
        if !self.people.is_empty() && !self.people.contains_key(&link.person) {
            return Err(Rejected::NotFound(format!("user {}", link.person)));
        }
        while self.links.len() >= LINKS_COUNT_MAX {
            let first = self.links.iter().min_by_key(|(_, link)| link.until);
            let Some(first) = first.map(|(hash, _)| hash.clone()) else { break };
            self.links.remove(&first);
        }
        self.links.insert(hash.to_owned(), link.clone());
        Ok(())
    }

    fn add_token(&mut self, now: UnixMs, id: &str, token: &TokenState) -> Result<(), Rejected> {
        // Tokens that have ended go only when their room is needed: a clock that is ahead for a moment must not lock programs out.
        if self.tokens.len() >= TOKENS_COUNT_MAX {
            self.tokens.retain(|_, token| now < token.until);
        }
        if self.tokens.contains_key(id) {
            return Err(Rejected::Conflict(format!("there is a token {id} already")));
        }
        if self.tokens.len() >= TOKENS_COUNT_MAX {
            let text = format!("there are {TOKENS_COUNT_MAX} tokens; remove one first");
            return Err(Rejected::Conflict(text));
        }
        self.tokens.insert(id.to_owned(), token.clone());
        Ok(())
    }

    fn set_provider(&mut self, provider: Option<&Provider>) -> Result<(), Rejected> {
        self.keep_administrator(|next| {
            let issuer = |provider: Option<&Provider>| provider.map(|it| it.issuer.clone());
            if issuer(next.provider.as_ref()) != issuer(provider) {
                // Another provider has other numbers for people.
                next.people.values_mut().for_each(|person| person.subject = None);
            }
            next.provider = provider.cloned();
        })
    }
}

impl State {
    pub(crate) fn change_people(
        &mut self,
        at: UnixMs,
        change: &PeopleChange,
    ) -> Result<Option<u64>, Rejected> {
        let people = &mut self.people;
        people.forget_expired(at);
        let no_session = || Rejected::NotFound("session of that number".to_owned());
        match change {
            PeopleChange::Set { name, change, keeps } => {
                people.set(at, name, change, keeps.as_ref())?;
            }
            PeopleChange::Remove { name } => people.remove(name)?,
            PeopleChange::SignIn { session, person, csrf, from, proof } => {
                let begun = Session {
                    person: person.clone(),
                    csrf: csrf.clone(),
                    from: from.clone(),
                    is_by_link: matches!(proof, Proof::Link(_)),
                    created: at,
                    used: at,
                    until: at.plus_ms(SESSION_MS),
                };
                people.sign_in(session, begun, proof)?;
            }
            PeopleChange::UseSession { session } => {
                people.sessions.get_mut(session).ok_or_else(no_session)?.used = at;
            }
            PeopleChange::EndSession { session } => {
                people.sessions.remove(session).ok_or_else(no_session)?;
            }
            PeopleChange::AddLink { hash, link } => people.add_link(hash, link)?,
            PeopleChange::AddToken { id, token } => people.add_token(at, id, token)?,
            PeopleChange::RemoveToken { id } => {
                let removed = people.tokens.remove(id);
                removed.ok_or_else(|| Rejected::NotFound(format!("token with the ID {id}")))?;
            }
            PeopleChange::SetProvider { provider } => people.set_provider(provider.as_ref())?,
            PeopleChange::OpenReading { is_open } => people.is_reading_closed = !is_open,
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{AdministrationChange, Command, Proposal};
    use crate::users::model::Hidden;

    const HOUR: u64 = 3_600_000;

    fn apply(state: &mut State, at: u64, change: PeopleChange) -> Result<(), Rejected> {
        let command = Command::ChangeAdministration(AdministrationChange::People(change));
        state.apply(&Proposal { at: UnixMs(at), command }).map(drop)
    }

    fn hidden(text: &str) -> Hidden {
        Hidden(text.to_owned())
    }

    fn set(name: &str, role: PersonRole, password: Option<&str>) -> PeopleChange {
        let (role, password) = (Some(role), password.map(hidden));
        let change = PersonChange { role, password, ..PersonChange::default() };
        PeopleChange::Set { name: name.to_owned(), change, keeps: None }
    }

    fn sign_in(session: &str, person: &str, proof: Proof) -> PeopleChange {
        let (session, person) = (session.to_owned(), person.to_owned());
        PeopleChange::SignIn { session, person, csrf: hidden("c"), from: String::new(), proof }
    }

    fn by_password(session: &str, person: &str, password: &str) -> PeopleChange {
        sign_in(session, person, Proof::Password(hidden(password)))
    }

    fn add_link(hash: &str, person: &str, until: u64) -> PeopleChange {
        let link = SignInLink { person: person.to_owned(), until: UnixMs(until) };
        PeopleChange::AddLink { hash: hash.to_owned(), link }
    }

    /// An administrator `ann` and an operator `bob`, whose passwords have the hashes `a` and `b`.
    fn two() -> State {
        let mut state = State::default();
        apply(&mut state, 1, set("ann", PersonRole::Administrator, Some("a"))).expect("added");
        apply(&mut state, 1, set("bob", PersonRole::Operator, Some("b"))).expect("added");
        state
    }

    fn is_signed_in(state: &State, session: &str, now: u64) -> bool {
        state.people.session(session, UnixMs(now)).is_some()
    }

    #[test]
    fn a_session_ends_when_it_is_not_used_and_after_a_week() {
        let mut state = two();
        apply(&mut state, 1, by_password("s", "bob", "b")).expect("signed in");
        assert!(is_signed_in(&state, "s", 8 * HOUR) && !is_signed_in(&state, "s", 9 * HOUR));
        for hour in 1..7 * 24 {
            let session = "s".to_owned();
            apply(&mut state, hour * HOUR, PeopleChange::UseSession { session }).expect("in use");
        }
        assert!(!is_signed_in(&state, "s", 7 * 24 * HOUR + 1));
        apply(&mut state, 8 * 24 * HOUR, by_password("t", "bob", "b")).expect("signed in");
        assert_eq!(state.people.sessions.len(), 1, "what is over is removed");
    }

    #[test]
    fn an_approval_gives_no_other_name_and_no_more_time() {
        let mut state = two();
        let approved = |person| sign_in("t", person, Proof::Session("s".to_owned()));
        apply(&mut state, 1, by_password("s", "bob", "b")).expect("signed in");
        assert!(apply(&mut state, HOUR, approved("ann")).is_err());
        apply(&mut state, HOUR, approved("bob")).expect("signed in");
        assert_eq!(state.people.sessions["t"].until, state.people.sessions["s"].until);
        assert!(
            apply(&mut state, 10 * HOUR, approved("bob")).is_err(),
            "the approver's session has ended"
        );
    }

    #[test]
    fn the_oldest_session_of_a_person_makes_room() {
        let mut state = two();
        apply(&mut state, 1, by_password("of ann", "ann", "a")).expect("signed in");
        for number in 0..=10 {
            let change = by_password(&number.to_string(), "bob", "b");
            apply(&mut state, 2 + number, change).expect("signed in");
        }
        assert!(!is_signed_in(&state, "0", 20) && is_signed_in(&state, "1", 20));
        assert!(is_signed_in(&state, "10", 20) && is_signed_in(&state, "of ann", 20));
    }

    #[test]
    fn a_change_of_a_person_holds_for_their_sessions_at_once() {
        let mut state = two();
        for session in ["s", "t"] {
            apply(&mut state, 1, by_password(session, "bob", "b")).expect("signed in");
        }
        apply(&mut state, 2, set("bob", PersonRole::Viewer, None)).expect("changed");
        let role = state.people.session("s", UnixMs(3)).map(|(_, person)| person.role);
        assert_eq!(role, Some(PersonRole::Viewer));
        let change = PersonChange { password: Some(hidden("new")), ..PersonChange::default() };
        let keeps = Some("t".to_owned());
        apply(&mut state, 4, PeopleChange::Set { name: "bob".into(), change, keeps }).expect("set");
        assert!(!is_signed_in(&state, "s", 5) && is_signed_in(&state, "t", 5));
        assert!(apply(&mut state, 6, by_password("u", "bob", "b")).is_err(), "the old password");
        apply(&mut state, 7, PeopleChange::Remove { name: "bob".into() }).expect("removed");
        assert!(!is_signed_in(&state, "t", 8));
        // Another password, for which bob had asked before.
        let change = PersonChange { password: Some(hidden("late")), ..PersonChange::default() };
        let late = PeopleChange::Set { name: "bob".into(), change, keeps: Some("t".into()) };
        assert!(apply(&mut state, 8, late).is_err(), "bob is back");
        assert!(!state.people.people.contains_key("bob"));
    }

    #[test]
    fn an_administrator_who_can_sign_in_stays() {
        let mut state = two();
        let remove = || PeopleChange::Remove { name: "ann".into() };
        let limit = PersonChange { instances: Some(vec!["shop".into()]), ..Default::default() };
        let limit = PeopleChange::Set { name: "ann".into(), change: limit, keeps: None };
        let before = state.people.clone();
        for change in [remove(), set("ann", PersonRole::Operator, None), limit] {
            let refused = apply(&mut state, 2, change).expect_err("the last one");
            assert!(refused.to_string().contains("no administrator"), "{refused}");
        }
        assert_eq!(state.people, before);
        apply(&mut state, 3, set("eve", PersonRole::Administrator, None)).expect("added");
        assert!(apply(&mut state, 4, remove()).is_err(), "eve cannot sign in yet");
        apply(&mut state, 5, set("eve", PersonRole::Administrator, Some("e"))).expect("set");
        apply(&mut state, 6, remove()).expect("there is another one");
    }

    #[test]
    fn a_link_is_good_once_and_makes_the_first_person() {
        let mut state = State::default();
        apply(&mut state, 1, add_link("l", "ann", 100)).expect("nobody is there yet");
        let by_link =
            |session: &str, person: &str| sign_in(session, person, Proof::Link("l".into()));
        assert!(apply(&mut state, 2, by_link("s", "bob")).is_err(), "it is for ann");
        apply(&mut state, 2, by_link("s", "ann")).expect("signed in");
        assert_eq!(state.people.people["ann"].role, PersonRole::Administrator);
        assert!(apply(&mut state, 3, by_link("t", "ann")).is_err(), "it is used up");
        assert!(apply(&mut state, 4, add_link("m", "bob", 100)).is_err(), "nobody knows bob");
        apply(&mut state, 5, add_link("m", "ann", 100)).expect("another one");
        let late = sign_in("t", "ann", Proof::Link("m".into()));
        assert!(apply(&mut state, 100, late).is_err(), "its time is over");
    }

    #[test]
    fn who_comes_from_the_provider_is_the_one_who_came_before() {
        let mut state = two();
        let come = |person: &str, subject: &str, role: Option<PersonRole>| {
            sign_in(
                &format!("{person}{subject}"),
                person,
                Proof::OpenId { subject: subject.into(), role },
            )
        };
        assert!(apply(&mut state, 2, come("eve", "1", None)).is_err(), "nobody new is let in");
        apply(&mut state, 3, come("eve", "1", Some(PersonRole::Viewer))).expect("a new viewer");
        apply(&mut state, 4, come("eve", "1", None)).expect("she is known");
        let refused = apply(&mut state, 5, come("eve", "2", None)).expect_err("another one");
        assert!(refused.to_string().contains("somebody else"), "{refused}");
        assert!(apply(&mut state, 5, come("ann", "3", None)).is_err(), "ann has a password");
        let provider = Some(Provider {
            name: "p".into(),
            issuer: "https://p.example".into(),
            client_id: "c".into(),
            client_secret: hidden("s3cret"),
            claim: "email".into(),
            new_people: None,
        });
        let change = PeopleChange::SetProvider { provider };
        assert!(!format!("{change:?}").contains("s3cret"));
        apply(&mut state, 6, change).expect("set");
        apply(&mut state, 7, come("eve", "2", None)).expect("numbers of the new provider");
        apply(&mut state, 7, come("ann", "3", None))
            .expect("the provider has verified the address");
    }

    #[test]
    fn a_token_ends() {
        let mut state = two();
        let token = TokenState {
            name: "deploy".into(),
            hash: "h".into(),
            role: PersonRole::Operator,
            instances: Vec::new(),
            sees_data: false,
            created_by: "ann".into(),
            created: UnixMs(1),
            until: UnixMs(10),
        };
        let add = || PeopleChange::AddToken { id: "t".into(), token: token.clone() };
        apply(&mut state, 1, add()).expect("added");
        assert!(apply(&mut state, 2, add()).is_err(), "there is one");
        assert!(state.people.token("t", UnixMs(9)).is_some());
        assert!(state.people.token("t", UnixMs(10)).is_none());
        let other = |id: usize| PeopleChange::AddToken { id: id.to_string(), token: token.clone() };
        for id in 1..TOKENS_COUNT_MAX {
            apply(&mut state, 20, other(id)).expect("added");
        }
        assert!(state.people.token("t", UnixMs(9)).is_some(), "the clock was ahead for a while");
        assert!(apply(&mut state, 9, other(0)).is_err(), "there is no room");
        apply(&mut state, 10, other(0)).expect("those that have ended make room");
    }
}
