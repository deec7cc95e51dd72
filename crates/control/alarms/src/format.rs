//! The body that each service takes, and the longest text.
//!
//! | service | body | limit | source |
//! |---|---|---|---|
//! | Slack | `text`, with `&`, `<` and `>` escaped | 4,000 characters advised | `chat.postMessage`, "Truncating content" |
//! | Discord | `content` | 2,000 characters | "Execute Webhook" |
//! | Teams | an Adaptive Card as attachment | 28 KB in all | "Create Incoming Webhooks" |
//! | Google Chat | `text`; unknown fields are refused | 32,000 bytes in all | `spaces.messages.create` |
//! | Telegram | `chat_id`, `text` | 4,096 characters | Bot API, `sendMessage` |
//! | PagerDuty | one event for each alarm | 1,024 characters of summary | Events API v2, "Send an Alert Event" |

use api::{Alarm, WebhookFormat};
use base::text::shortened;
use reqwest::Url;
use serde_json::{Value, json};

use crate::message::Message;

/// Longest text, bytes. No service counts more characters than a text has bytes.
const TEXT_BYTES_MAX: usize = 4_000;
const DISCORD_BYTES_MAX: usize = 2_000;
const SUMMARY_BYTES_MAX: usize = 1_024;

/// Domains that only one service uses.
const DOMAINS: [(&str, WebhookFormat); 8] = [
    ("hooks.slack.com", WebhookFormat::Slack),
    ("hooks.slack-gov.com", WebhookFormat::Slack),
    ("discord.com", WebhookFormat::Discord),
    ("discordapp.com", WebhookFormat::Discord),
    ("webhook.office.com", WebhookFormat::Teams),
    ("chat.googleapis.com", WebhookFormat::GoogleChat),
    ("api.telegram.org", WebhookFormat::Telegram),
    ("pagerduty.com", WebhookFormat::PagerDuty),
];

/// Domains of the Workflows app of Teams. Other flows of Power Automate use them too.
const WORKFLOW_DOMAINS: [&str; 2] = ["logic.azure.com", "api.powerplatform.com"];

fn is_in(url: &Url, domain: &str) -> bool {
    let rest = url.host_str().and_then(|host| host.strip_suffix(domain));
    rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// The format for a contact that has none stored.
pub(crate) fn by_host(url: &Url) -> WebhookFormat {
    let known = DOMAINS.iter().find(|(domain, _)| is_in(url, domain));
    match known.map(|(_, format)| *format) {
        Some(WebhookFormat::Discord) if url.path().ends_with("/slack") => WebhookFormat::Slack,
        // Other integrations of PagerDuty take any JSON.
        Some(WebhookFormat::PagerDuty) if url.path() != "/v2/enqueue" => WebhookFormat::Json,
        Some(format) => format,
        None => WebhookFormat::Json,
    }
}

/// Whether a new contact gets the format of Teams. [`by_host`] does not say so: a stored contact may be a flow that reads plain JSON.
pub(crate) fn is_workflow(url: &Url) -> bool {
    WORKFLOW_DOMAINS.iter().any(|domain| is_in(url, domain))
}

/// The parameter of the URL that the service wants in the body.
fn parameter(format: WebhookFormat) -> Option<&'static str> {
    match format {
        WebhookFormat::Telegram => Some("chat_id"),
        WebhookFormat::PagerDuty => Some("routing_key"),
        _ => None,
    }
}

/// Takes that parameter out of the URL. The error says how to add it.
pub(crate) fn take_parameter(url: &mut Url, format: WebhookFormat) -> Result<String, String> {
    let Some(wanted) = parameter(format) else { return Ok(String::new()) };
    let (found, others): (Vec<_>, Vec<_>) =
        url.query_pairs().into_owned().partition(|(name, _)| name == wanted);
    url.set_query(None);
    if !others.is_empty() {
        url.query_pairs_mut().extend_pairs(others);
    }
    let mut values = found.into_iter().map(|(_, value)| value);
    values
        .find(|value| !value.is_empty())
        .ok_or_else(|| format!("the format {format} needs {wanted} in the URL: add ?{wanted}=..."))
}

/// `parameter`: from [`take_parameter`]. A message for PagerDuty has one alarm at most.
pub(crate) fn body(format: WebhookFormat, parameter: &str, message: &Message) -> Value {
    let text = || message.text(TEXT_BYTES_MAX);
    match format {
        WebhookFormat::Json => json!({
            "text": text(),
            "subject": message.subject(),
            "cluster": message.cluster,
            "raised": message.news.raised,
            "over": message.news.over,
            "test": message.is_test,
        }),
        WebhookFormat::Slack => {
            json!({"text": text().replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")})
        }
        WebhookFormat::Discord => {
            json!({"content": message.text(DISCORD_BYTES_MAX), "allowed_mentions": {"parse": []}})
        }
        WebhookFormat::Teams => card(&text()),
        WebhookFormat::GoogleChat => json!({"text": text()}),
        WebhookFormat::Telegram => json!({"chat_id": parameter, "text": text()}),
        WebhookFormat::PagerDuty => event(parameter, message),
    }
}

/// Each line is a block, because a card shows a single line break as a space.
fn card(text: &str) -> Value {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let block = |line: &str| json!({"type": "TextBlock", "text": line, "wrap": true});
    json!({
        "type": "message",
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "contentUrl": null,
            "content": {
                "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
                "type": "AdaptiveCard",
                "version": "1.2",
                "body": lines.map(block).collect::<Vec<Value>>(),
            },
        }],
    })
}

/// Opens an alert for an alarm, or resolves the alert when the alarm is over.
fn event(routing_key: &str, message: &Message) -> Value {
    let cluster = message.cluster;
    // Tests, and the alarm about a missing majority, all have the number 0.
    let key = |alarm: &Alarm| format!("pollux-{cluster}-{}-{}", alarm.number, alarm.since_ms.0);
    if let Some(alarm) = message.news.over.first() {
        return json!({"routing_key": routing_key, "event_action": "resolve", "dedup_key": key(alarm)});
    }
    let mut event = json!({
        "routing_key": routing_key,
        "event_action": "trigger",
        "client": "Pollux",
        "payload": {"summary": message.subject(), "source": format!("pollux-{cluster}"), "severity": "info"},
    });
    if let Some(alarm) = message.news.raised.first() {
        event["dedup_key"] = key(alarm).into();
        let payload = &mut event["payload"];
        let summary = format!("{}: {}", message.subject(), alarm.message);
        payload["summary"] = shortened(&summary, SUMMARY_BYTES_MAX).into();
        payload["severity"] = alarm.severity.name().into();
        payload["class"] = alarm.rule.as_str().into();
        payload["component"] = alarm.subject.as_str().into();
        payload["custom_details"] = json!(alarm);
    }
    event
}

#[cfg(test)]
mod tests {
    use base::ClusterId;
    use planner::alarms::News;

    use super::*;
    use crate::message::tests::alarm;

    fn url(text: &str) -> Url {
        Url::parse(text).unwrap()
    }

    #[test]
    fn the_host_names_the_service() {
        for (text, expect) in [
            ("https://hooks.slack.com/services/T0/B0/x", "slack"),
            ("https://discord.com/api/webhooks/1/x", "discord"),
            ("https://ptb.discord.com/api/webhooks/1/x/slack", "slack"),
            ("https://notdiscord.com/api/webhooks/1/x", "json"),
            ("https://firm.webhook.office.com/webhookb2/x", "teams"),
            ("https://chat.googleapis.com/v1/spaces/A/messages?key=k", "google-chat"),
            ("https://api.telegram.org/bot1:x/sendMessage?chat_id=1", "telegram"),
            ("https://events.eu.pagerduty.com/v2/enqueue?routing_key=k", "pagerduty"),
            ("https://events.pagerduty.com/integration/k/enqueue", "json"),
            ("https://prod-1.westeurope.logic.azure.com/workflows/x", "json"),
        ] {
            assert_eq!(by_host(&url(text)).name(), expect, "{text}");
        }
    }

    #[test]
    fn a_parameter_moves_from_the_url_into_the_body() {
        let mut address = url("https://chat.example/send?chat_id=%40ops&message_thread_id=7");
        assert_eq!(take_parameter(&mut address, WebhookFormat::Telegram).as_deref(), Ok("@ops"));
        assert_eq!(address.query(), Some("message_thread_id=7"));
        let error = take_parameter(&mut address, WebhookFormat::PagerDuty).unwrap_err();
        assert!(error.contains("?routing_key="), "{error}");
    }

    #[test]
    fn a_large_outage_fits_into_each_chat() {
        let news = News { raised: (1..=256).map(alarm).collect(), over: Vec::new() };
        let message = Message::of(ClusterId(7), news);
        let card = "/attachments/0/content/body/1/text";
        for (format, fields, place, characters_max) in [
            (WebhookFormat::Slack, "text", "/text", 4_000),
            (WebhookFormat::Discord, "allowed_mentions content", "/content", 2_000),
            (WebhookFormat::Teams, "attachments type", card, 4_000),
            (WebhookFormat::GoogleChat, "text", "/text", 4_096),
            (WebhookFormat::Telegram, "chat_id text", "/text", 4_096),
        ] {
            let body = body(format, "1", &message);
            let mut names: Vec<&str> = body.as_object().unwrap().keys().map(|it| &**it).collect();
            names.sort_unstable();
            assert_eq!(names.join(" "), fields);
            let text = body.pointer(place).and_then(Value::as_str).unwrap();
            assert!(text.contains("WARNING node-down"), "{format}: {text}");
            assert!(text.len() <= characters_max && body.to_string().len() < 28_000, "{format}");
        }
    }

    #[test]
    fn the_end_of_an_alarm_resolves_its_alert() {
        let event = |raised: Vec<Alarm>, over: Vec<Alarm>| {
            let message = Message::of(ClusterId(7), News { raised, over });
            body(WebhookFormat::PagerDuty, "KEY", &message)
        };
        let long = Alarm { message: "x".repeat(1_024), ..alarm(1) };
        let (trigger, resolve) = (event(vec![long], vec![]), event(vec![], vec![alarm(1)]));
        assert_eq!([&trigger["event_action"], &resolve["event_action"]], ["trigger", "resolve"]);
        assert_eq!([&trigger["routing_key"], &resolve["routing_key"]], ["KEY", "KEY"]);
        assert_eq!(trigger["dedup_key"], resolve["dedup_key"]);
        assert_ne!(trigger["dedup_key"], event(vec![alarm(2)], vec![])["dedup_key"]);
        assert_eq!(trigger["payload"]["severity"], "warning");
        assert_eq!(trigger["payload"]["summary"].as_str().unwrap().len(), 1_024);
    }
}
