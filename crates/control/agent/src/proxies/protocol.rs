//! What is said to one proxy: the routes, the settings of its instance, and when it is to end.
//!
//! As with nodes, what is ordered is compared with what the proxy says of itself, and said again until it shows. Every
//! command may be said twice.

use std::sync::Arc;

use api::{AccessRules, ProxyOrder, ProxyState};
use base::routes::Routes;
use base::{ProxyId, Tick};
use protocol::Verb;
use tokio::sync::watch;

use crate::basics::task::every;
use crate::links::conversation::{IDLE_DELAY, LOOK, LOOK_OVERDUE, News, Protocol, within_patience};
use crate::links::link::{ExpectedProxy, Link, LinkError};
use crate::links::obey::{in_words, lacks};
use crate::resources::metrics::Asker;

/// How a proxy is asked to end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Ending {
    #[default]
    No,
    /// It takes no new clients, and waits some seconds for those that it has.
    Drain,
    /// At once.
    Shutdown,
}

/// What a proxy should be, as far as its courier needs it.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Assignment {
    pub order: Option<Arc<ProxyOrder>>,
    /// The slot map of its instance.
    pub routes: Option<Arc<Routes>>,
    /// Who may connect. `None`: that is still to come.
    pub access: Option<Arc<AccessRules>>,
    pub ending: Ending,
    /// On an idle host: when the config servers last answered. Each answer causes a look.
    pub idle_round: Option<Tick>,
    /// The proxies that may take the clients in a drain.
    pub successors: Vec<ProxyId>,
}

/// What one process has accepted.
#[derive(Clone, PartialEq, Debug, Default)]
struct Said {
    order: Option<Arc<ProxyOrder>>,
    routes: Option<Arc<Routes>>,
}

#[derive(Clone, PartialEq, Debug)]
enum Command {
    Routes(Arc<Routes>),
    Access(Arc<AccessRules>),
    Settings(Arc<ProxyOrder>),
    Drain(Vec<ProxyId>),
    Shutdown,
}

impl Command {
    fn words(&self) -> Vec<String> {
        let json;
        let (verb, args): (Verb, &[&str]) = match self {
            Command::Routes(routes) => {
                json = serde_json::to_string(&**routes).expect("routes are plain data");
                (Verb::Routes, &[&json])
            }
            Command::Access(rules) => {
                json = serde_json::to_string(&**rules).expect("rules are plain data");
                (Verb::Access, &[&json])
            }
            Command::Settings(order) => {
                json = serde_json::to_string(&**order).expect("an order is plain data");
                (Verb::Settings, &[&json])
            }
            Command::Drain(successors) => return Verb::Drain.words(successors),
            Command::Shutdown => (Verb::Shutdown, &[]),
        };
        verb.words(args)
    }
}

/// For the log: settings hold secrets.
impl std::fmt::Display for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Command::Routes(routes) => write!(f, "ROUTES of version {}", routes.version),
            Command::Access(rules) => write!(f, "ACCESS of version {}", rules.version),
            Command::Settings(order) => {
                write!(f, "SETTINGS of version {}, listen {}", order.settings, order.listen)
            }
            Command::Drain(_) => f.write_str("DRAIN"),
            Command::Shutdown => f.write_str("SHUTDOWN"),
        }
    }
}

/// What to say now.
fn commands(assignment: &Assignment, state: &ProxyState, said: &Said) -> Vec<Command> {
    let mut commands = Vec::new();
    // First, so that the proxy knows every shard before it has clients. Clients that are left need them, too.
    if let Some(routes) = &assignment.routes
        && lacks(routes, state.routes, said.routes.as_deref())
    {
        commands.push(Command::Routes(Arc::clone(routes)));
    }
    // Before it listens. One of an older version knows no rules.
    let rules = assignment
        .access
        .as_ref()
        .filter(|rules| state.access.is_some_and(|held| held != rules.version));
    commands.extend(rules.map(|rules| Command::Access(Arc::clone(rules))));
    let is_guarded = assignment.access.is_some() || state.settings > 0;
    match (assignment.ending, &assignment.order) {
        (Ending::No, Some(_)) if !is_guarded => {}
        (Ending::No, Some(order)) if !is_followed(order, state, said) => {
            commands.push(Command::Settings(Arc::clone(order)));
        }
        // Before the routes, which may already be those of a new instance with the same name.
        (Ending::Drain, _) if !state.draining => {
            commands.insert(0, Command::Drain(assignment.successors.clone()))
        }
        (Ending::Shutdown, _) => commands.push(Command::Shutdown),
        (Ending::No | Ending::Drain, _) => {}
    }
    commands
}

/// Whether the proxy goes by `order`. An earlier agent may have told it.
fn is_followed(order: &Arc<ProxyOrder>, state: &ProxyState, said: &Said) -> bool {
    // A proxy that says why it does not listen begins again by itself.
    let has_reason = said.order.is_some() && state.error.is_some();
    state.settings == order.settings
        && (state.listens == Some(order.listen) || has_reason)
        && said.order.as_ref().is_none_or(|said| said == order)
}

/// The conversation with one process of a proxy.
#[derive(Debug)]
pub(super) struct ProxyProtocol {
    expected: ExpectedProxy,
    assignment: watch::Receiver<Assignment>,
    said: Said,
    /// Why it refuses what it is told.
    refusal: Option<String>,
    asker: Asker,
}

impl ProxyProtocol {
    pub(super) fn new(
        expected: ExpectedProxy,
        asker: Asker,
        assignment: watch::Receiver<Assignment>,
    ) -> ProxyProtocol {
        ProxyProtocol { expected, assignment, said: Said::default(), refusal: None, asker }
    }

    /// All that a proxy is asked and told.
    async fn attend(
        &mut self,
        link: &mut Link,
        assignment: &Assignment,
        news: &watch::Sender<News<ProxyState>>,
    ) -> Result<(), LinkError> {
        self.look(link, assignment, news).await?;
        self.asker.tend(link).await
    }

    /// One look: state, then what the proxy lacks, then, if anything was said, the state again.
    async fn look(
        &mut self,
        link: &mut Link,
        assignment: &Assignment,
        news: &watch::Sender<News<ProxyState>>,
    ) -> Result<(), LinkError> {
        let mut state: ProxyState = within_patience(link.state()).await?;
        let commands = commands(assignment, &state, &self.said);
        let lacks_nothing = commands.is_empty();
        self.refusal = self.tell(link, commands, state.settings == 0).await?;
        if !lacks_nothing {
            state = within_patience(link.state()).await?;
        }
        self.publish(news, state);
        Ok(())
    }

    /// Says all of the commands; returns why the last one was refused that was.
    async fn tell(
        &mut self,
        link: &mut Link,
        commands: Vec<Command>,
        is_new: bool,
    ) -> Result<Option<String>, LinkError> {
        let mut refusal = None;
        let mut lacks_rules = false;
        for command in commands {
            // With settings it would listen, and let everybody in.
            if is_new && lacks_rules && matches!(command, Command::Settings(_)) {
                continue;
            }
            let words = command.words();
            let proxy = self.expected.proxy;
            match within_patience(link.send(&words)).await {
                Ok(()) => {
                    tracing::debug!(%proxy, %command, "accepted");
                    self.note(command);
                }
                Err(LinkError::Refused(why)) => {
                    // It is said again with each look.
                    if self.refusal.as_ref() != Some(&why) {
                        tracing::warn!(%proxy, %command, why, "refused");
                    }
                    lacks_rules |= matches!(command, Command::Access(_));
                    refusal = Some(why);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(refusal)
    }

    fn note(&mut self, command: Command) {
        match command {
            Command::Routes(routes) => self.said.routes = Some(routes),
            Command::Settings(order) => self.said.order = Some(order),
            // Its state shows them.
            Command::Access(_) | Command::Drain(_) | Command::Shutdown => {}
        }
    }

    fn publish(&self, news: &watch::Sender<News<ProxyState>>, state: ProxyState) {
        news.send_modify(|news| {
            news.error = self.refusal.as_deref().map(in_words).or_else(|| state.error.clone());
            news.state = Some(state);
            news.answers += 1;
        });
    }
}

impl Protocol for ProxyProtocol {
    type State = ProxyState;

    async fn connect(&self, address: &str) -> Result<Link, LinkError> {
        Link::open_proxy(address, &self.expected).await
    }

    async fn converse(
        &mut self,
        link: &mut Link,
        news: &watch::Sender<News<ProxyState>>,
    ) -> LinkError {
        let mut tick = every(LOOK);
        loop {
            let now = self.assignment.borrow_and_update().clone();
            if let Err(error) = self.attend(link, &now, news).await {
                return error;
            }
            if now.idle_round.is_some() {
                tick.reset_after(LOOK_OVERDUE + IDLE_DELAY);
            }
            tokio::select! {
                _ = tick.tick() => {}
                () = self.asker.due(), if now.idle_round.is_some() => {}
                changed = self.assignment.changed() => {
                    if changed.is_err() {
                        return LinkError::Closed;
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    const LISTEN: &str = "127.0.0.1:6379";

    fn order(settings: u64, listen: &str) -> Arc<ProxyOrder> {
        let (params, users) = Default::default();
        let listen = listen.parse().unwrap();
        let instance = "default".to_owned();
        Arc::new(ProxyOrder { proxy: ProxyId(1), instance, listen, params, users, settings })
    }

    fn state(routes: u64, settings: u64, listens: Option<&str>) -> ProxyState {
        let listens: Option<SocketAddr> = listens.map(|address| address.parse().unwrap());
        ProxyState { routes, settings, listens, access: Some(0), ..ProxyState::default() }
    }

    fn check(assignment: &Assignment, state: &ProxyState, said: &Said, want: &[&str]) {
        let got: Vec<String> =
            commands(assignment, state, said).iter().map(ToString::to_string).collect();
        assert_eq!(got, want, "{assignment:?}\n{state:?}\n{said:?}");
    }

    #[test]
    fn a_proxy_is_told_what_it_lacks() {
        let routes = Arc::new(Routes { version: 4, ..Routes::default() });
        let same = Arc::new(Routes { version: 5, ..Routes::default() });
        let (first, second) = (order(1, LISTEN), order(2, LISTEN));
        let ordered = |order: &Arc<ProxyOrder>, routes: &Arc<Routes>| Assignment {
            order: Some(Arc::clone(order)),
            routes: Some(Arc::clone(routes)),
            access: Some(Arc::default()),
            ..Assignment::default()
        };
        let told = "SETTINGS of version 1, listen 127.0.0.1:6379";
        let new = ordered(&first, &routes);
        check(&new, &state(0, 0, None), &Said::default(), &["ROUTES of version 4", told]);
        check(&new, &state(4, 1, Some(LISTEN)), &Said::default(), &[]);
        let said = Said { order: Some(Arc::clone(&first)), routes: Some(routes) };
        check(&new, &state(4, 1, Some(LISTEN)), &said, &[]);
        check(&new, &state(4, 1, None), &said, &[told]);
        let cut_off = ProxyState { error: Some("cut off".to_owned()), ..state(4, 1, None) };
        check(&new, &cut_off, &said, &[]);
        check(&ordered(&first, &same), &state(4, 1, Some(LISTEN)), &said, &[]);
        let told = "SETTINGS of version 2, listen 127.0.0.1:6379";
        check(&ordered(&second, &same), &state(4, 1, Some(LISTEN)), &said, &[told]);
        let moved = ordered(&order(1, "127.0.0.1:7000"), &same);
        let told = "SETTINGS of version 1, listen 127.0.0.1:7000";
        check(&moved, &state(4, 1, Some(LISTEN)), &said, &[told]);
    }

    #[test]
    fn a_proxy_does_not_listen_before_it_knows_who_may_connect() {
        let rules = |version: u64| Arc::new(AccessRules { version, ..AccessRules::default() });
        let assignment = |access: Option<Arc<AccessRules>>| Assignment {
            order: Some(order(1, LISTEN)),
            access,
            ..Assignment::default()
        };
        let (new, settings) = (state(0, 0, None), "SETTINGS of version 1, listen 127.0.0.1:6379");
        check(&assignment(None), &new, &Said::default(), &[]);
        let both = ["ACCESS of version 7", settings];
        check(&assignment(Some(rules(7))), &new, &Said::default(), &both);
        let old = ProxyState { access: None, ..new };
        check(&assignment(Some(rules(7))), &old, &Said::default(), &[settings]);
        let mut serving = state(0, 1, Some(LISTEN));
        check(&assignment(Some(rules(7))), &serving, &Said::default(), &both[..1]);
        serving.access = Some(7);
        check(&assignment(Some(rules(7))), &serving, &Said::default(), &[]);
    }

    #[test]
    fn a_proxy_that_ends_is_told_so_once_and_still_hears_of_new_masters() {
        let routes = Some(Arc::new(Routes { version: 4, ..Routes::default() }));
        let leaving = Assignment { routes, ending: Ending::Drain, ..Assignment::default() };
        let mut state = state(4, 1, Some(LISTEN));
        check(&leaving, &state, &Said::default(), &["DRAIN"]);
        state.draining = true;
        check(&leaving, &state, &Said::default(), &[]);
        state.routes = 3;
        check(&leaving, &state, &Said::default(), &["ROUTES of version 4"]);
        let now = Assignment { ending: Ending::Shutdown, ..leaving };
        state.routes = 4;
        check(&now, &state, &Said::default(), &["SHUTDOWN"]);
    }

    #[test]
    fn settings_are_said_in_full_and_logged_without_secrets() {
        let mut order = Arc::unwrap_or_clone(order(1, LISTEN));
        order.params.insert("requirepass".into(), "secret".into());
        let command = Command::Settings(Arc::new(order.clone()));
        let words = command.words();
        assert_eq!(words[..2], ["POLLUX", "SETTINGS"]);
        assert_eq!(serde_json::from_str::<ProxyOrder>(&words[2]).unwrap(), order);
        assert!(!command.to_string().contains("secret"));
    }
}
