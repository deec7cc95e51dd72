//! Requests about access rules.

use std::time::Duration;

use reqwest::Method;

use super::{CHANGE, Client, ClientError, Manner, ONCE, PLAIN, instance, plain};
use crate::{Access, AccessGroup, AccessGroups, ChangeAccess, ChangeGroup};

/// Time for each network of a change to reach a majority over a slow line, and the most for all of them.
const NETWORK_TIME: Duration = Duration::from_millis(1);
const NETWORKS_TIME_MAX: Duration = Duration::from_secs(60);

/// Waits longer for a long list: sending it again would only add to the load of the line.
fn for_networks(count: usize, manner: &Manner) -> Manner {
    let more = (NETWORK_TIME * u32::try_from(count).unwrap_or(u32::MAX)).min(NETWORKS_TIME_MAX);
    Manner { patience: manner.patience + more, turn_away: manner.turn_away + more, ..*manner }
}

impl Client {
    /// `GET /v1/instances/{name}/access`
    pub async fn access(&self, name: &str) -> Result<Access, ClientError> {
        let path = format!("{}/access", instance(name));
        self.call(Method::GET, &path, None::<&()>, &PLAIN).await
    }

    /// `PATCH /v1/instances/{name}/access`; asked twice it finds that what is to go is gone.
    pub async fn change_access(
        &self,
        name: &str,
        change: &ChangeAccess,
    ) -> Result<Access, ClientError> {
        let path = format!("{}/access", instance(name));
        let manner = if change.deny.is_empty() { &CHANGE } else { &ONCE };
        let count =
            change.allow.len() + change.deny.len() + change.networks.iter().flatten().count();
        self.call(Method::PATCH, &path, Some(change), &for_networks(count, manner)).await
    }

    /// `GET /v1/access/groups`
    pub async fn access_groups(&self) -> Result<AccessGroups, ClientError> {
        self.call(Method::GET, "/v1/access/groups", None::<&()>, &PLAIN).await
    }

    /// `PUT /v1/access/groups/{name}`: all networks of the group.
    pub async fn set_access_group(
        &self,
        name: &str,
        networks: &[String],
    ) -> Result<AccessGroup, ClientError> {
        self.call(
            Method::PUT,
            &group(name),
            Some(&networks),
            &for_networks(networks.len(), &CHANGE),
        )
        .await
    }

    /// `PATCH /v1/access/groups/{name}`
    pub async fn change_access_group(
        &self,
        name: &str,
        change: &ChangeGroup,
    ) -> Result<AccessGroup, ClientError> {
        let manner = if change.remove.is_empty() { &CHANGE } else { &ONCE };
        let manner = for_networks(change.add.len() + change.remove.len(), manner);
        self.call(Method::PATCH, &group(name), Some(change), &manner).await
    }

    /// `DELETE /v1/access/groups/{name}`
    pub async fn remove_access_group(&self, name: &str) -> Result<(), ClientError> {
        let path = group(name);
        let asked = self.call::<(), serde_json::Value>(Method::DELETE, &path, None, &ONCE);
        asked.await.map(drop)
    }
}

fn group(name: &str) -> String {
    format!("/v1/access/groups/{}", plain(name))
}
