//! What is wrong, what that means, and what to do: the rules of alarms, and when each is raised and over. Pure.
//!
//! ```text
//!   Facts --rules.rs: look--> signs --Watch--> AlarmChange::Note --Raft--> AlarmState --news--> what a recipient is told
//!                                     |  long enough?
//!                                     |  does planned work explain it? (planned.rs)
//!                                     '  over for long enough?
//! ```
//!
//! Invariants
//! - Nothing is raised because nothing is known: a new leader waits for reports.
//! - A node that is too busy to tell its figures does not make the wait for an alarm begin again.
//! - What is raised is in the state, so the next leader goes on and tells nobody twice.
//! - An alarm that comes back again and again takes longer each time until it counts as over.

pub(crate) mod contacts;
mod facts;
mod figures;
mod hosts;
mod instances;
mod load;
mod memory;
pub mod model;
mod news;
mod per_instance;
mod planned;
mod regions;
mod rules;
mod scene;
mod settings;
mod sign;
pub(crate) mod state;
mod view;
mod watch;

pub use facts::{Facts, Gap, REFUSALS_TOTAL};
pub use news::{News, news, subject, text};
pub use rules::{RULES, Rule, find};
pub use settings::{Setting, changed, instance_setting, setting};
pub use sign::{Bound, number};
pub use view::{raised, shown, view};
pub use watch::Watch;
