//! Requests about what happened, and who did it: events and the audit log.

use std::cmp::Reverse;

use base::UnixMs;
use base::percent::encode_value;
use reqwest::Method;
use serde::de::DeserializeOwned;

use super::{Client, ClientError, PLAIN};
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
        self.find("/v1/audit", search, |entry: &AuditEntry| entry.number).await
    }

    /// `GET /v1/events`, also of former months, as often as it takes. The newest event comes last.
    pub async fn find_events(&self, search: &Search) -> Result<Vec<Event>, ClientError> {
        self.find("/v1/events", search, |event: &Event| event.id).await
    }

    /// Each answer has a part: the next one is about what comes before it.
    async fn find<T: DeserializeOwned>(
        &self,
        path: &str,
        search: &Search,
        number: fn(&T) -> u64,
    ) -> Result<Vec<T>, ClientError> {
        let limit = search.limit.unwrap_or(usize::MAX);
        let (mut found, mut before) = (Vec::new(), u64::MAX);
        while found.len() < limit {
            let count = RECORDS_COUNT_MAX.min(limit - found.len());
            let path = format!("{path}?limit={count}{}", query(search, before));
            let mut part: Vec<T> = self.call(Method::GET, &path, None::<&()>, &PLAIN).await?;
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

fn query(search: &Search, before: u64) -> String {
    let mut text = String::new();
    let numbers = [
        ("before", Some(before).filter(|before| *before < u64::MAX)),
        ("from_ms", search.since.map(|at| at.0)),
    ];
    let names = [("who", &search.who), ("instance", &search.instance)];
    let numbers = numbers.into_iter().filter_map(|(name, it)| Some((name, it?.to_string())));
    let names = names.into_iter().filter_map(|(name, it)| Some((name, encode_value(it.as_ref()?))));
    for (name, value) in numbers.chain(names) {
        text.extend(["&", name, "=", value.as_str()]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_is_said_in_a_url() {
        let search = Search {
            who: Some("cluster secret (root@ä)".into()),
            instance: Some("shop".into()),
            since: Some(UnixMs(7)),
            limit: None,
        };
        let who = "cluster%20secret%20%28root@%C3%A4%29";
        let expect = format!("&before=9&from_ms=7&who={who}&instance=shop");
        assert_eq!(query(&search, 9), expect);
        assert_eq!(query(&Search::default(), u64::MAX), "");
    }
}
