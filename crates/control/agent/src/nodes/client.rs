//! What is said to one node: its state is asked for, and what it lacks of the orders is told.
//!
//! Invariant
//! - A state is published with the revision of the orders that it shows, never with a newer one.

use std::sync::Arc;
use std::time::Duration;

use api::client::Client;
use api::{AccessRules, LeaseGrant, LogNeed, NodeOrder, NodeState, ProcessId};
use base::Tick;
use base::clock::tick;
use base::routes::Routes;
use protocol::Verb;
use tokio::sync::watch;
use tokio::time::Interval;
use trust::Credentials;

use crate::basics::task::every;
use crate::links::access::{self, Standing};
use crate::links::conversation::{IDLE_DELAY, LOOK, LOOK_OVERDUE, News, Protocol, within_patience};
use crate::links::link::{Expected, Link, LinkError};
use crate::links::obey::{self, Command, Said};
use crate::links::settings::Settings;
use crate::nodes::top_keys;
use crate::resources::metrics::Asker;

/// Pause between two looks while a switchover holds somebody's writes on this host, its master has died, or a client has just changed settings.
const LOOK_HURRIED: Duration = Duration::from_millis(10);
/// Pause between two looks after a node has got a role or a slot move, and for how long (ms). Small steps end within that time.
const LOOK_AFTER_ORDER: Duration = Duration::from_millis(25);
const AFTER_ORDER_MS: u64 = 400;

/// What a node should be, as far as its courier needs it.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Assignment {
    pub revision: u64,
    /// When the config servers last answered. Each answer causes a look, so that the next report is fresh.
    pub heard: Tick,
    pub order: Option<Arc<NodeOrder>>,
    /// The slot map of its instance, if that has several shards.
    pub routes: Option<Arc<Routes>>,
    /// Who may connect. `None`: that is still to come.
    pub access: Option<Arc<AccessRules>>,
    pub lease: Option<LeaseGrant>,
    /// What archives still need of its log.
    pub needed: LogNeed,
    /// Its top keys are asked for, by the question of this number.
    pub question: Option<u64>,
    /// Somewhere on this host writes are held, or a master has just died: look more often.
    pub hurry: bool,
    /// The host is idle: looks are rare, and the node is to notify its courier of changes.
    pub is_idle: bool,
    /// The process is to flush and to end.
    pub ending: bool,
}

/// The process to talk to.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub expected: Expected,
    /// `None`: the link is plain.
    pub credentials: Option<Arc<Credentials>>,
    pub process: ProcessId,
    /// Hears what the node wants of the config servers, and what it answers to them.
    pub client: Arc<Client>,
    /// Name of this host.
    pub host: String,
}

/// The conversation with one process of a node.
#[derive(Debug)]
pub(crate) struct NodeProtocol {
    peer: Peer,
    assignment: watch::Receiver<Assignment>,
    said: Said,
    /// The revision of the orders, if the last look has carried all of them out.
    obeyed: Option<u64>,
    /// When the node last accepted a role or slot moves.
    ordered_at: Option<Tick>,
    settings: Settings,
    access: access::Told,
    /// The newest question for its top keys that it was asked.
    answered: u64,
    /// What it was told last to keep of its log.
    kept: LogNeed,
    asker: Asker,
}

impl NodeProtocol {
    pub(crate) fn new(
        peer: Peer,
        asker: Asker,
        assignment: watch::Receiver<Assignment>,
    ) -> NodeProtocol {
        let (said, settings, access) = Default::default();
        let (answered, kept) = (0, LogNeed::Unknown);
        NodeProtocol {
            peer,
            assignment,
            said,
            obeyed: None,
            ordered_at: None,
            settings,
            access,
            answered,
            kept,
            asker,
        }
    }

    /// All that a node is asked and told, except that it is to end.
    async fn attend(
        &mut self,
        link: &mut Link,
        assignment: &Assignment,
        news: &watch::Sender<News<NodeState>>,
    ) -> Result<(), LinkError> {
        link.watch_state(assignment.is_idle);
        let role = self.said.role.clone();
        self.look(link, assignment, news).await?;
        if self.said.role != role {
            // A new master gets its first lease only after it shows the role, and clients wait for that lease.
            self.look(link, assignment, news).await?;
        }
        self.answer(link, assignment.question).await?;
        self.keep(link, assignment.needed).await?;
        self.asker.tend(link).await
    }

    /// Waits until the next look is due. Returns whether a new assignment is the reason.
    async fn pause(
        &mut self,
        link: &mut Link,
        ticks: &mut Interval,
        is_idle: bool,
    ) -> Result<bool, LinkError> {
        loop {
            tokio::select! {
                _ = ticks.tick() => return Ok(false),
                () = self.settings.answered() => return Ok(false),
                changed = link.state_changed(), if is_idle => return changed.map(|()| false),
                () = self.asker.due(), if is_idle => self.asker.tend(link).await?,
                changed = self.assignment.changed() => {
                    return changed.map(|()| true).map_err(|_| LinkError::Closed);
                }
            }
        }
    }

    /// One look: state, then what it lacks, then, if anything was said, the state again.
    async fn look(
        &mut self,
        link: &mut Link,
        assignment: &Assignment,
        news: &watch::Sender<News<NodeState>>,
    ) -> Result<(), LinkError> {
        let mut state = within_patience(self.renew_and_ask(link, assignment, news)).await?;
        let Some(order) = &assignment.order else {
            publish(news, state, None, None);
            return Ok(());
        };
        let tended = self.settings.tend(link, &self.peer.client, order, &mut state);
        let problem = within_patience(tended).await?;
        let tended = self.access.tend(link, assignment.access.as_ref(), &state);
        let problem = match within_patience(tended).await? {
            Standing::Ready(other) => problem.or(other),
            Standing::Waits(why) => {
                publish(news, state, None, Some(why));
                return Ok(());
            }
        };
        let Assignment { routes, lease, .. } = assignment;
        let (routes, lease) = (routes.as_ref(), lease.as_ref());
        let todo = obey::orders(order, routes, lease, self.peer.process, &state, &self.said);
        let shown = (todo.complete && todo.commands.is_empty()).then_some(assignment.revision);
        self.obeyed = shown;
        publish(news, state, shown, todo.obstacle.or_else(|| problem.clone()));
        if todo.commands.is_empty() {
            return Ok(());
        }
        let refusal = self.tell(link, &todo.commands, assignment.revision).await?;
        let done = (todo.complete && refusal.is_none()).then_some(assignment.revision);
        let state = within_patience(link.state()).await?;
        self.obeyed = done;
        publish(news, state, done, refusal.or(problem));
        Ok(())
    }

    /// Asks for the state. A serving master whose orders are unchanged gets its next lease in the same round trip.
    async fn renew_and_ask(
        &mut self,
        link: &mut Link,
        assignment: &Assignment,
        news: &watch::Sender<News<NodeState>>,
    ) -> Result<NodeState, LinkError> {
        let is_unchanged = self.obeyed.take() == Some(assignment.revision);
        let renewal = assignment.order.as_ref().filter(|_| is_unchanged).and_then(|order| {
            let (news, lease) = (news.borrow(), assignment.lease.as_ref());
            obey::only_renewal(order, lease, self.peer.process, news.state.as_ref()?, &self.said)
        });
        let Some(renewal) = renewal else { return link.state().await };
        let (is_accepted, state) = link.send_then_state(&renewal.words()).await?;
        if is_accepted {
            self.note(&renewal);
        }
        Ok(state)
    }

    /// Has the node answer what people want to know of its keys, once.
    async fn answer(&mut self, link: &mut Link, question: Option<u64>) -> Result<(), LinkError> {
        match question {
            Some(number) if number != self.answered => {
                self.answered = number;
                top_keys::answer(link, &self.peer, number).await
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Tells the node what to keep of its log for archives.
    async fn keep(&mut self, link: &mut Link, needed: LogNeed) -> Result<(), LinkError> {
        let op = match needed {
            _ if needed == self.kept => return Ok(()),
            // It goes on as it was told before.
            LogNeed::Unknown => return Ok(()),
            LogNeed::Nothing => "-".to_owned(),
            LogNeed::After(op) => op.to_string(),
        };
        match within_patience(link.order(Verb::Keep, &[&op])).await {
            Ok(()) => {}
            // One of an older version keeps its log by its own rules.
            Err(LinkError::Refused(why)) => tracing::debug!(op, why, "KEEP refused"),
            Err(error) => return Err(error),
        }
        self.kept = needed;
        Ok(())
    }

    /// Says the commands in order and stops at the first one that is refused; returns why. `revision`: that of the orders.
    async fn tell(
        &mut self,
        link: &mut Link,
        commands: &[Command],
        revision: u64,
    ) -> Result<Option<String>, LinkError> {
        let mut refusal = None;
        for command in commands {
            let mut words = command.words();
            if matches!(command, Command::Moves(_)) {
                // The node hears no older ones, should this agent go back to some because it could not write these down.
                words.push(revision.to_string());
            }
            let order = command.to_string();
            match within_patience(link.send(&words)).await {
                Ok(()) => self.note(command),
                Err(LinkError::Refused(why)) => {
                    // A lease that came too late is replaced by the next one; everything else is news.
                    if matches!(command, Command::Lease { .. }) {
                        tracing::debug!(order, why, "lease refused");
                        continue;
                    }
                    // Role and lease do not wait for this order, which is said again with each look.
                    if matches!(command, Command::Global(_)) {
                        tracing::debug!(order, why, "order refused");
                        refusal = Some(obey::in_words(&why));
                        continue;
                    }
                    if why.starts_with("PROMISED") {
                        // For some seconds, while it is said again with each look.
                        tracing::debug!(order, why, "order refused");
                    } else {
                        tracing::warn!(order, why, "order refused");
                    }
                    return Ok(Some(obey::in_words(&why)));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(refusal)
    }

    /// The node has accepted `command`.
    fn note(&mut self, command: &Command) {
        let order = || command.to_string();
        match command {
            Command::Master { .. } | Command::Replica { .. } => {
                tracing::info!(order = order(), "order accepted");
                self.said.role = Some(command.clone());
                self.ordered_at = Some(tick());
            }
            Command::Routes(routes) => {
                tracing::debug!(order = order(), "accepted");
                self.said.routes = Some(Arc::clone(routes));
            }
            Command::Moves(moves) => {
                tracing::info!(order = order(), "order accepted");
                self.said.moves = Some(moves.clone());
                self.ordered_at = Some(tick());
            }
            Command::Lease { nonce, .. } => self.said.lease_nonce = *nonce,
            // Said again until it is answered.
            Command::Scrub { .. } => tracing::debug!(order = order(), "accepted"),
            Command::Fence { .. }
            | Command::Unfence { .. }
            | Command::Source(_)
            | Command::Global(_) => {
                tracing::info!(order = order(), "order accepted");
            }
        }
    }
}

impl Protocol for NodeProtocol {
    type State = NodeState;

    async fn connect(&self, address: &str) -> Result<Link, LinkError> {
        Link::open(address, &self.peer.expected, self.peer.credentials.as_ref()).await
    }

    async fn converse(
        &mut self,
        link: &mut Link,
        news: &watch::Sender<News<NodeState>>,
    ) -> LinkError {
        let (mut hurried, mut calm) = (every(LOOK_HURRIED), every(LOOK));
        loop {
            let now = self.assignment.borrow_and_update().clone();
            let done = if now.ending {
                within_patience(link.order(Verb::Shutdown, &[])).await
            } else {
                self.attend(link, &now, news).await
            };
            if let Err(error) = done {
                return error;
            }
            let is_hurried = now.hurry || self.settings.expects_change();
            if self.ordered_at.is_some_and(|at| tick().ms_since(at) < AFTER_ORDER_MS) {
                calm.reset_after(LOOK_AFTER_ORDER);
            } else if now.is_idle {
                calm.reset_after(LOOK_OVERDUE + IDLE_DELAY);
            }
            let ticks = if is_hurried { &mut hurried } else { &mut calm };
            match self.pause(link, ticks, now.is_idle).await {
                Ok(true) => calm.reset_after(LOOK_OVERDUE),
                Ok(false) => {}
                Err(error) => return error,
            }
        }
    }
}

fn publish(
    news: &watch::Sender<News<NodeState>>,
    state: NodeState,
    revision: Option<u64>,
    obstacle: Option<String>,
) {
    news.send_modify(|news| {
        news.error = obstacle.or_else(|| state.error.clone());
        // It may hold a secret, and is for this agent alone.
        news.state = Some(NodeState { wish: None, ..state });
        news.revision = revision.unwrap_or(news.revision);
        news.answers += 1;
    });
}

#[cfg(test)]
mod tests;
