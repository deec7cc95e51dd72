//! Webhooks with a format or headers, and the name that Pollux gives to a mail server.

use crate::alarms::model::{Address, AlarmState, ContactChange};
use crate::state::Rejected;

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
