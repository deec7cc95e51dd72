//! One message, and its delivery to one recipient.

use std::collections::BTreeSet;
use std::time::Duration;

use api::Alarm;
use base::ClusterId;
use planner::alarms::model::{Address, AlarmState, Mail, Recipient, WebhookOptions};
use planner::alarms::{News, subject, text};

use crate::{mail, webhook};

/// A delivery that takes longer is retried. The timeout is long because some recipients check for spam, or start a
/// program, before they answer.
pub(crate) const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

const TEST_SUBJECT: &str = "Pollux: this is a test";

/// Alarms for one recipient.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    pub(crate) cluster: ClusterId,
    pub(crate) news: News,
    /// A user wants to see whether messages arrive.
    pub(crate) is_test: bool,
}

impl Message {
    pub(crate) fn of(cluster: ClusterId, news: News) -> Message {
        Message { cluster, news, is_test: false }
    }

    /// `alarm`: an example to show.
    pub fn test(cluster: ClusterId, alarm: Option<Alarm>) -> Message {
        let news = News { raised: alarm.into_iter().collect(), over: Vec::new() };
        Message { cluster, news, is_test: true }
    }

    /// The message in one line.
    pub(crate) fn subject(&self) -> String {
        if self.is_test { TEST_SUBJECT.to_owned() } else { subject(&self.news) }
    }

    /// The message as plain text, in at most `bytes_max` bytes.
    pub(crate) fn text(&self, bytes_max: usize) -> String {
        if !self.is_test {
            return text(&self.news, bytes_max);
        }
        let mut head = format!("{TEST_SUBJECT}\nMessages about alarms arrive here.");
        if self.news.is_empty() {
            return head;
        }
        head.push_str("\n\nNothing is wrong; such an alarm says:\n");
        let example = text(&self.news, bytes_max.saturating_sub(head.len()));
        head + &example
    }
}

/// All that is needed to reach one recipient.
#[derive(Clone, Debug)]
pub struct Destination {
    address: Address,
    options: WebhookOptions,
    server: Option<Mail>,
    ehlo_name: String,
    /// The numbers of the alarms whose beginning the recipient has received.
    told: BTreeSet<u64>,
}

/// The result of sending a message.
#[derive(Debug)]
pub struct Delivery {
    /// The alarms that the recipient has taken. A message may go in several parts, so after a failure there may be some.
    pub(crate) arrived: News,
    /// Why the rest did not arrive, without anything secret.
    pub trouble: Option<String>,
}

impl Destination {
    pub fn of(state: &AlarmState, recipient: &Recipient) -> Destination {
        Destination {
            address: recipient.address.clone(),
            options: recipient.options.clone(),
            server: state.mail.clone(),
            ehlo_name: state.ehlo_name.clone(),
            told: recipient.told.clone(),
        }
    }

    pub async fn deliver(&self, message: &Message) -> Delivery {
        let mut arrived = News::default();
        let sent = tokio::time::timeout(DELIVERY_TIMEOUT, self.send(message, &mut arrived)).await;
        let late =
            || Err(format!("it has not taken the message in {} s", DELIVERY_TIMEOUT.as_secs()));
        Delivery { arrived, trouble: sent.unwrap_or_else(|_| late()).err() }
    }

    async fn send(&self, message: &Message, arrived: &mut News) -> Result<(), String> {
        match (&self.address, &self.server) {
            (Address::Webhook(url), _) => {
                webhook::post(&url.0, &self.options, (message, &self.told), arrived).await
            }
            (Address::Email(to), Some(server)) => {
                mail::send(server, &self.ehlo_name, to, message).await?;
                arrived.clone_from(&message.news);
                Ok(())
            }
            (Address::Email(_), None) => {
                Err("nobody has said which server sends email: see `pollux notify mail --help`"
                    .to_owned())
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn alarm(number: u64) -> Alarm {
        serde_json::from_value(serde_json::json!({
            "number": number, "rule": "node-down", "severity": "warning", "instance": "shop", "subject": format!("node-{number}"),
            "message": "it died", "means": "A copy is missing.", "advice": "Look at its log.", "since_ms": 0,
        }))
        .unwrap()
    }

    #[test]
    fn a_test_message_says_that_nothing_is_wrong() {
        let text = Message::test(ClusterId(7), Some(alarm(0))).text(2_000);
        assert!(text.starts_with(TEST_SUBJECT) && text.contains("Nothing is wrong"), "{text}");
        assert!(text.contains("it died"), "{text}");
    }
}
