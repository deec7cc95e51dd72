//! Requests about alarms, and about who is told of them.

use reqwest::Method;

use super::{CHANGE, Client, ClientError, ONCE, PLAIN, plain};
use crate::{AddContact, AlarmRule, Alarms, ChangeAlarm, Contact, MailServer, NewSilence, Silence};

impl Client {
    /// `GET /v1/alarms`
    pub async fn alarms(&self) -> Result<Alarms, ClientError> {
        self.call(Method::GET, "/v1/alarms", None::<&()>, &PLAIN).await
    }

    /// `PATCH /v1/alarms/{rule}`
    pub async fn change_alarm(
        &self,
        rule: &str,
        change: &ChangeAlarm,
    ) -> Result<AlarmRule, ClientError> {
        self.call(Method::PATCH, &alarm(rule), Some(change), &CHANGE).await
    }

    /// `POST /v1/alarms/{rule}/test`: all contacts, each with what came of it.
    pub async fn test_alarm(&self, rule: &str) -> Result<Vec<Contact>, ClientError> {
        self.call(Method::POST, &format!("{}/test", alarm(rule)), None::<&()>, &ONCE).await
    }

    /// `GET /v1/contacts`
    pub async fn contacts(&self) -> Result<Vec<Contact>, ClientError> {
        self.call(Method::GET, "/v1/contacts", None::<&()>, &PLAIN).await
    }

    /// `POST /v1/contacts`; asked twice it says that the contact is there.
    pub async fn add_contact(&self, request: &AddContact) -> Result<Contact, ClientError> {
        self.call(Method::POST, "/v1/contacts", Some(request), &ONCE).await
    }

    /// `DELETE /v1/contacts/{id}`; answers those that are left.
    pub async fn remove_contact(&self, id: u64) -> Result<Vec<Contact>, ClientError> {
        self.call(Method::DELETE, &format!("/v1/contacts/{id}"), None::<&()>, &ONCE).await
    }

    /// `POST /v1/contacts/{id}/test`
    pub async fn test_contact(&self, id: u64) -> Result<Contact, ClientError> {
        self.call(Method::POST, &format!("/v1/contacts/{id}/test"), None::<&()>, &ONCE).await
    }

    /// `GET /v1/mail`
    pub async fn mail(&self) -> Result<MailServer, ClientError> {
        self.call(Method::GET, "/v1/mail", None::<&()>, &PLAIN).await
    }

    /// `PUT /v1/mail`
    pub async fn set_mail(&self, server: &MailServer) -> Result<MailServer, ClientError> {
        self.call(Method::PUT, "/v1/mail", Some(server), &CHANGE).await
    }

    /// `GET /v1/silences`
    pub async fn silences(&self) -> Result<Vec<Silence>, ClientError> {
        self.call(Method::GET, "/v1/silences", None::<&()>, &PLAIN).await
    }

    /// `POST /v1/silences`
    pub async fn silence(&self, silence: &NewSilence) -> Result<Silence, ClientError> {
        self.call(Method::POST, "/v1/silences", Some(silence), &ONCE).await
    }

    /// `DELETE /v1/silences/{id}`; answers those that are left.
    pub async fn unsilence(&self, id: u64) -> Result<Vec<Silence>, ClientError> {
        self.call(Method::DELETE, &format!("/v1/silences/{id}"), None::<&()>, &ONCE).await
    }
}

fn alarm(rule: &str) -> String {
    format!("/v1/alarms/{}", plain(rule))
}
