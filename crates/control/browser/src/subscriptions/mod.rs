//! Pub/Sub for users of the REST API: the leader subscribes, and keeps the messages until the user asks for them.
//!
//! ```text
//!   masters --pushes--> receivers --> inbox <--GET ?after=CURSOR-- user
//!                           ^ one task for each subscription connects them, and connects again after a failure
//! ```
//!
//! Invariants
//! - A user learns of every loss that this server can notice: the inbox counts the entries that it drops, and marks a
//!   gap when a link ends. A new leader does not know the subscription, and replies 404.
//! - The subscriptions, their memory, their lifetime without requests, and the rate of their messages are bounded.

mod inbox;
mod receiver;

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api::{ApiError, ChannelMessage, ErrorCode, MessagePage, NewSubscription, Subscription};
use base::clock;
use futures_util::future::{select_all, try_join_all};
use inbox::Inbox;
use receiver::{Names, Receiver, Sink, masters};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep};

use crate::browser::Browser;
use crate::target::Target;

/// Subscriptions at one config server, and of one user.
const SUBSCRIPTIONS_COUNT_MAX: usize = 32;
const OWN_COUNT_MAX: usize = 8;
/// A subscription ends after this time without a request. Browsers run the timers of a hidden tab once a minute.
const IDLE: Duration = Duration::from_secs(90);
/// How often the task checks the masters and the idle time. It is also the pause before the next connection.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Above these rates the links are closed for a moment, so that a busy channel cannot keep the leader busy.
const MESSAGES_PER_SECOND_MAX: u64 = 10_000;
const BYTES_PER_SECOND_MAX: u64 = 16 << 20;

/// The subscriptions of one config server, by id.
pub(crate) type Subscriptions = HashMap<String, Arc<Shared>>;

/// Who a subscription belongs to. For other callers the subscription does not exist.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscriber {
    /// The name of the user or token.
    pub who: String,
    pub instance: String,
}

/// What the task of a subscription shares with the requests.
#[derive(Debug)]
pub(crate) struct Shared {
    subscriber: Subscriber,
    names: Names,
    activity: Mutex<Activity>,
    ended: Notify,
}

#[derive(Debug)]
struct Activity {
    inbox: Inbox,
    asked_at: Instant,
    rate: Rate,
}

/// The messages and their bytes in the second that began at `since`.
#[derive(Debug)]
struct Rate {
    since: Instant,
    messages: u64,
    bytes: u64,
}

impl Rate {
    fn new(since: Instant) -> Rate {
        Rate { since, messages: 0, bytes: 0 }
    }

    /// Counts a message. Returns whether the rate is within its bounds.
    fn admit(&mut self, bytes: u64, now: Instant) -> bool {
        if now - self.since >= Duration::from_secs(1) {
            *self = Rate::new(now);
        }
        self.messages += 1;
        self.bytes = self.bytes.saturating_add(bytes);
        self.messages <= MESSAGES_PER_SECOND_MAX && self.bytes <= BYTES_PER_SECOND_MAX
    }
}

impl Shared {
    fn activity(&self) -> MutexGuard<'_, Activity> {
        self.activity.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn masters(&self, browser: &Browser) -> Result<Vec<Target>, ApiError> {
        let name = &self.subscriber.instance;
        browser.with(|state, observed, now| masters((state, observed, now), name, &self.names))?
    }
}

impl Sink for Shared {
    fn deliver(&self, message: ChannelMessage) -> Result<(), String> {
        let mut activity = self.activity();
        let is_within_bounds = activity.rate.admit(message.payload_bytes, Instant::now());
        activity.inbox.add(message);
        is_within_bounds.ok_or_else(|| {
            let mib = BYTES_PER_SECOND_MAX >> 20;
            format!("more than {MESSAGES_PER_SECOND_MAX} messages or {mib} MiB came in one second")
        })
    }
}

/// Returns when the masters have confirmed the subscription, so it gets all messages that are published afterwards.
pub async fn subscribe(
    browser: &Arc<Browser>,
    subscriber: Subscriber,
    request: &NewSubscription,
) -> Result<Subscription, ApiError> {
    let now = Instant::now();
    let activity = Activity { inbox: Inbox::default(), asked_at: now, rate: Rate::new(now) };
    let (names, activity) = (Names::new(request)?, Mutex::new(activity));
    let shared = Arc::new(Shared { subscriber, names, activity, ended: Notify::new() });
    shared.masters(browser)?;
    let id = base::random::token::<16>()
        .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?;
    register(&mut browser.subscriptions(), &id, &shared)?;
    let (confirm, confirmed) = oneshot::channel();
    // The task also removes the subscription of a caller that has stopped waiting.
    tokio::spawn(serve(Arc::clone(browser), id.clone(), shared, confirm));
    match confirmed.await.unwrap_or_else(|_| Err("the leader has changed".to_owned())) {
        Ok(()) => Ok(Subscription { id }),
        Err(reason) => Err(ApiError::new(ErrorCode::NotEligible, reason).hint("subscribe again")),
    }
}

fn register(all: &mut Subscriptions, id: &str, shared: &Arc<Shared>) -> Result<(), ApiError> {
    let own = all.values().filter(|other| other.subscriber.who == shared.subscriber.who);
    let text = if own.count() >= OWN_COUNT_MAX {
        format!("one user may have {OWN_COUNT_MAX} subscriptions")
    } else if all.len() >= SUBSCRIPTIONS_COUNT_MAX {
        format!("all users together may have {SUBSCRIPTIONS_COUNT_MAX} subscriptions")
    } else {
        all.insert(id.to_owned(), Arc::clone(shared));
        return Ok(());
    };
    let hint = format!("end a subscription. An unused one ends after {} s", IDLE.as_secs());
    Err(ApiError::new(ErrorCode::Conflict, text).hint(hint))
}

/// The entries of a subscription with a number above `after`.
pub fn messages(
    browser: &Browser,
    subscriber: &Subscriber,
    id: &str,
    after: u64,
) -> Result<MessagePage, ApiError> {
    let shared = find(browser, subscriber, id)?;
    let mut activity = shared.activity();
    activity.asked_at = Instant::now();
    Ok(activity.inbox.page(after))
}

pub fn unsubscribe(browser: &Browser, subscriber: &Subscriber, id: &str) -> Result<(), ApiError> {
    find(browser, subscriber, id)?.ended.notify_one();
    browser.subscriptions().remove(id);
    Ok(())
}

fn find(browser: &Browser, subscriber: &Subscriber, id: &str) -> Result<Arc<Shared>, ApiError> {
    // A server that does not lead sends the caller to the leader.
    browser.with(|_, _, _| ())?;
    let found = browser.subscriptions().get(id).cloned();
    found.filter(|shared| shared.subscriber == *subscriber).ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, "the subscription has ended").hint("subscribe again")
    })
}

type Confirm = oneshot::Sender<Result<(), String>>;

/// The task of a subscription.
async fn serve(browser: Arc<Browser>, id: String, shared: Arc<Shared>, confirm: Confirm) {
    tokio::select! {
        () = shared.ended.notified() => {}
        () = until_unused(&browser, &shared) => {}
        () = stay_connected(&browser, &shared, confirm) => {}
    }
    browser.subscriptions().remove(&id);
}

/// Returns when the user has stopped asking, the instance is gone, or this server no longer leads.
async fn until_unused(browser: &Browser, shared: &Shared) {
    let name = &shared.subscriber.instance;
    let exists = || browser.with(|state, _, _| crate::target::instance(state, name).is_ok());
    while shared.activity().asked_at.elapsed() < IDLE && exists().unwrap_or(false) {
        sleep(CHECK_EVERY).await;
    }
}

/// Returns only if the first connection fails, or if the caller of [`subscribe`] is gone by then.
async fn stay_connected(browser: &Browser, shared: &Shared, confirm: Confirm) {
    let mut connected = connect(browser, shared).await;
    let outcome = connected.as_ref().map(drop).map_err(String::clone);
    if confirm.send(outcome).is_err() || connected.is_err() {
        return;
    }
    loop {
        let Err(reason) = match connected {
            Ok(receivers) => receive(browser, shared, receivers).await,
            Err(reason) => Err(reason),
        };
        shared.activity().inbox.interrupt(clock::unix_ms().0, reason);
        sleep(CHECK_EVERY).await;
        connected = connect(browser, shared).await;
    }
}

async fn connect(browser: &Browser, shared: &Shared) -> Result<Vec<Receiver>, String> {
    let masters = shared.masters(browser).map_err(|error| error.message)?;
    let open = |(at, master)| Receiver::open(&browser.pool, master, at > 0, &shared.names, shared);
    try_join_all(masters.into_iter().enumerate().map(open)).await
}

/// Delivers messages until a link fails, or until the subscription needs other masters.
async fn receive(
    browser: &Browser,
    shared: &Shared,
    mut receivers: Vec<Receiver>,
) -> Result<Infallible, String> {
    shared.activity().inbox.resume();
    let linked: Vec<Target> = receivers.iter().map(|it| it.target.clone()).collect();
    let changed = async {
        loop {
            sleep(CHECK_EVERY).await;
            if shared.masters(browser).map_err(|error| error.message)? != linked {
                return Err("the subscription moves to other masters".to_owned());
            }
        }
    };
    let running = select_all(receivers.iter_mut().map(|it| Box::pin(it.run(shared))));
    tokio::select! {
        (failed, ..) = running => failed,
        changed = changed => changed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_bounded_in_each_second() {
        let start = Instant::now();
        let mut rate = Rate::new(start);
        assert!((0..MESSAGES_PER_SECOND_MAX).all(|_| rate.admit(1, start)));
        assert!(!rate.admit(1, start));
        let later = start + Duration::from_secs(1);
        assert!(rate.admit(BYTES_PER_SECOND_MAX, later));
        assert!(!rate.admit(1, later));
    }
}
