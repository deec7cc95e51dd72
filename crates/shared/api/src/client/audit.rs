//! Requests about what happened, and who did it: events and the audit log.

use std::cmp::Reverse;

use base::UnixMs;
use serde::de::DeserializeOwned;

use super::{Client, ClientError};
use crate::routes::{self, Call};
use crate::{AuditEntry, Event, RECORDS_COUNT_MAX};

/// Which events or audit entries are wanted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Search {
    /// Of audit entries: what this person, token or user of the command line did.
    pub who: Option<String>,
    pub instance: Option<String>,
    pub since: Option<UnixMs>,
    /// The newest so many. `None`: all.
    pub limit: Option<usize>,
}

impl Client {
    /// `GET /v1/audit`, as often as it takes. The newest entry comes last.
    pub async fn audit(&self, search: &Search) -> Result<Vec<AuditEntry>, ClientError> {
        self.find(routes::AUDIT, search, |entry: &AuditEntry| entry.number).await
    }

    /// `GET /v1/events`, also of former months, as often as it takes. The newest event comes last.
    pub async fn find_events(&self, search: &Search) -> Result<Vec<Event>, ClientError> {
        self.find(routes::EVENTS, search, |event: &Event| event.id).await
    }

    /// Each answer has a part: the next one is about what comes before it.
    async fn find<T: DeserializeOwned>(
        &self,
        call: Call<(), Vec<T>>,
        search: &Search,
        number: fn(&T) -> u64,
    ) -> Result<Vec<T>, ClientError> {
        let limit = search.limit.unwrap_or(usize::MAX);
        let (mut found, mut before) = (Vec::new(), u64::MAX);
        while found.len() < limit {
            let count = RECORDS_COUNT_MAX.min(limit - found.len());
            let query = [
                ("limit", Some(count.to_string())),
                ("before", (before < u64::MAX).then(|| before.to_string())),
                ("from_ms", search.since.map(|at| at.0.to_string())),
                ("who", search.who.clone()),
                ("instance", search.instance.clone()),
            ];
            let query: Vec<(&str, &str)> =
                query.iter().filter_map(|(name, value)| Some((*name, value.as_deref()?))).collect();
            let mut part = self.call(call, &query, &()).await?;
            part.sort_by_key(|item| Reverse(number(item)));
            // An older config server gives all events that it has, whatever is asked for.
            part.retain(|item| number(item) < before);
            part.truncate(count);
            let is_last = part.len() < count;
            before = part.last().map_or(before, number);
            found.extend(part);
            if is_last {
                break;
            }
        }
        found.reverse();
        Ok(found)
    }
}
