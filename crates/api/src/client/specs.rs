//! Requests about specifications.

use reqwest::Method;

use super::{CHANGE, Client, ClientError, ONCE, PLAIN, plain};
use crate::{ChangeSpec, Spec};

impl Client {
    /// `GET /v1/specs`
    pub async fn specs(&self) -> Result<Vec<Spec>, ClientError> {
        self.call(Method::GET, "/v1/specs", None::<&()>, &PLAIN).await
    }

    /// `GET /v1/specs/{name}`
    pub async fn spec(&self, name: &str) -> Result<Spec, ClientError> {
        self.call(Method::GET, &spec(name), None::<&()>, &PLAIN).await
    }

    /// `PATCH /v1/specs/{name}`
    pub async fn change_spec(&self, name: &str, change: &ChangeSpec) -> Result<Spec, ClientError> {
        self.call(Method::PATCH, &spec(name), Some(change), &CHANGE).await
    }

    /// `DELETE /v1/specs/{name}`; answers what is left. Asked twice it would say that there is no such specification.
    pub async fn delete_spec(&self, name: &str) -> Result<Vec<Spec>, ClientError> {
        self.call(Method::DELETE, &spec(name), None::<&()>, &ONCE).await
    }
}

fn spec(name: &str) -> String {
    format!("/v1/specs/{}", plain(name))
}
