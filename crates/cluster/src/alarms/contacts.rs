//! Webhooks with a format or headers, and the name that Pollux gives to a mail server.

use std::collections::BTreeMap;

use api::{Severity, WebhookFormat};
use serde::{Deserialize, Serialize};

use crate::state::{Address, AlarmState, Hidden, Mail};
use crate::state::{Command, Rejected};

/// How requests to a webhook are made.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct WebhookOptions {
    /// `None`: the host of the URL decides.
    pub format: Option<WebhookFormat>,
    /// By name. The values often hold a token.
    pub headers: BTreeMap<String, Hidden>,
}

impl WebhookOptions {
    pub fn is_empty(&self) -> bool {
        *self == WebhookOptions::default()
    }
}

/// Raft names these by their number: new ones come last.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ContactChange {
    AddWebhook {
        /// May be empty.
        name: String,
        url: Hidden,
        shown: String,
        severity: Severity,
        options: WebhookOptions,
    },
    /// Sets the mail server, and the name for EHLO.
    SetMail { mail: Mail, ehlo_name: String },
}

impl From<ContactChange> for Command {
    fn from(change: ContactChange) -> Command {
        Command::ChangeContacts(change)
    }
}

impl AlarmState {
    pub(crate) fn change_contacts(
        &mut self,
        change: &ContactChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            ContactChange::AddWebhook { name, url, shown, severity, options } => {
                let address = Address::Webhook(url.clone());
                let added = self.add_recipient(name.clone(), (&address, shown, *severity))?;
                added.options.clone_from(options);
            }
            ContactChange::SetMail { mail, ehlo_name } => {
                self.mail = Some(mail.clone());
                self.ehlo_name.clone_from(ehlo_name);
            }
        }
        Ok(None)
    }
}
