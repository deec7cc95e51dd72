//! Requests about people and tokens.

use reqwest::Method;

use super::{CHANGE, Client, ClientError, ONCE, PLAIN, plain};
use crate::{
    ApiToken, ChangePerson, CreateLink, CreateToken, Link, OpenSession, Person, SignInWays,
    TokenCreated,
};

impl Client {
    /// `GET /v1/people`
    pub async fn people(&self) -> Result<Vec<Person>, ClientError> {
        self.call(Method::GET, "/v1/people", None::<&()>, &PLAIN).await
    }

    /// `GET /v1/people/{name}`
    pub async fn person(&self, name: &str) -> Result<Person, ClientError> {
        self.call(Method::GET, &person(name), None::<&()>, &PLAIN).await
    }

    /// `PUT /v1/people/{name}`
    pub async fn set_person(
        &self,
        name: &str,
        change: &ChangePerson,
    ) -> Result<Person, ClientError> {
        self.call(Method::PUT, &person(name), Some(change), &CHANGE).await
    }

    /// `DELETE /v1/people/{name}`; asked twice it would say that there is no such person.
    pub async fn delete_person(&self, name: &str) -> Result<Person, ClientError> {
        self.call(Method::DELETE, &person(name), None::<&()>, &ONCE).await
    }

    /// `GET /v1/session/ways`
    pub async fn sign_in_ways(&self) -> Result<SignInWays, ClientError> {
        self.call(Method::GET, "/v1/session/ways", None::<&()>, &PLAIN).await
    }

    /// `POST /v1/links`; asked twice it makes two links, of which nobody knows the first.
    pub async fn create_link(&self, request: &CreateLink) -> Result<Link, ClientError> {
        self.call(Method::POST, "/v1/links", Some(request), &CHANGE).await
    }

    /// `GET /v1/sessions`
    pub async fn sessions(&self) -> Result<Vec<OpenSession>, ClientError> {
        self.call(Method::GET, "/v1/sessions", None::<&()>, &PLAIN).await
    }

    /// `DELETE /v1/sessions/{id}`; answers what is left.
    pub async fn end_session(&self, id: &str) -> Result<Vec<OpenSession>, ClientError> {
        let path = format!("/v1/sessions/{}", plain(id));
        self.call(Method::DELETE, &path, None::<&()>, &ONCE).await
    }

    /// `GET /v1/tokens`
    pub async fn tokens(&self) -> Result<Vec<ApiToken>, ClientError> {
        self.call(Method::GET, "/v1/tokens", None::<&()>, &PLAIN).await
    }

    /// `POST /v1/tokens`
    pub async fn create_token(&self, request: &CreateToken) -> Result<TokenCreated, ClientError> {
        self.call(Method::POST, "/v1/tokens", Some(request), &ONCE).await
    }

    /// `DELETE /v1/tokens/{id}`; answers what is left.
    pub async fn delete_token(&self, id: &str) -> Result<Vec<ApiToken>, ClientError> {
        let path = format!("/v1/tokens/{}", plain(id));
        self.call(Method::DELETE, &path, None::<&()>, &ONCE).await
    }
}

fn person(name: &str) -> String {
    format!("/v1/people/{}", plain(&name.trim().to_ascii_lowercase()))
}
