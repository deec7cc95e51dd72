//! Messages by HTTP: `POST` with JSON.
//!
//! The URL is a secret, because the URL of a chat service contains a token. So errors never quote it. Redirects are not
//! followed: they would send the alarms to another host.

use std::collections::{BTreeMap, BTreeSet};

use api::WebhookFormat;
use base::text::shortened;
use perimeter::outbound;
use planner::alarms::News;
use planner::alarms::model::WebhookOptions;
use planner::users::model::Hidden;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use reqwest::{Response, StatusCode, Url};
use serde_json::Value;

use crate::format;
use crate::message::{DELIVERY_TIMEOUT, Message};

/// Longest URL, bytes.
const URL_BYTES_MAX: usize = 2048;
const HEADERS_COUNT_MAX: usize = 8;
/// Longest name and value of a header together, bytes.
const HEADER_BYTES_MAX: usize = 4096;
/// Headers that describe the request itself.
const OWN_HEADERS: [&str; 4] = ["connection", "content-length", "host", "transfer-encoding"];
/// How much of a refusal is read, and how much is shown, bytes.
const REFUSAL_BYTES_MAX: usize = 8 << 10;
const REASON_BYTES_MAX: usize = 300;
/// Where services put the reason into the JSON of a refusal.
const REASON_PLACES: [&str; 5] =
    ["/description", "/message", "/error/message", "/error", "/errors/0"];
/// Words of the URL and of headers that are at least this long are hidden in a reason, bytes.
const SECRET_BYTES_MIN: usize = 4;
/// Services refuse a message that is too large with one of these.
const TOO_LARGE: [StatusCode; 3] =
    [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE, StatusCode::UNPROCESSABLE_ENTITY];

/// Checks a new webhook, and returns its options as they are stored. The error is for the user.
pub fn check(
    url: &str,
    format: Option<WebhookFormat>,
    headers: BTreeMap<String, String>,
) -> Result<WebhookOptions, String> {
    let mut parsed = Url::parse(url).map_err(|error| format!("that is no URL: {error}"))?;
    if url.len() > URL_BYTES_MAX {
        return Err(format!("a URL has at most {URL_BYTES_MAX} bytes"));
    }
    if !matches!((parsed.scheme(), parsed.host_str()), ("http" | "https", Some(_))) {
        return Err("a webhook is a URL that begins with https:// or http://".to_owned());
    }
    let options = WebhookOptions {
        format: format.or(format::is_workflow(&parsed).then_some(WebhookFormat::Teams)),
        headers: headers.into_iter().map(|(name, value)| (name, Hidden(value))).collect(),
    };
    header_map(&options)?;
    format::take_parameter(&mut parsed, format_of(url, &options))?;
    Ok(options)
}

/// The format that is in effect.
pub fn format_of(url: &str, options: &WebhookOptions) -> WebhookFormat {
    let by_host = || Url::parse(url).map_or(WebhookFormat::Json, |url| format::by_host(&url));
    options.format.unwrap_or_else(by_host)
}

/// No error repeats a name or a value: either may be the token, by mistake.
fn header_map(options: &WebhookOptions) -> Result<HeaderMap, String> {
    if options.headers.len() > HEADERS_COUNT_MAX {
        return Err(format!("a webhook has at most {HEADERS_COUNT_MAX} headers"));
    }
    let mut headers = HeaderMap::new();
    headers.insert(
        USER_AGENT,
        HeaderValue::from_static(concat!("Pollux/", env!("CARGO_PKG_VERSION"))),
    );
    for (name, Hidden(value)) in &options.headers {
        if name.len() + value.len() > HEADER_BYTES_MAX {
            return Err(format!("a header has at most {HEADER_BYTES_MAX} bytes"));
        }
        let name = HeaderName::try_from(name.as_str())
            .map_err(|_| "the name of a header consists of letters, digits and hyphens")?;
        if OWN_HEADERS.contains(&name.as_str()) {
            return Err(format!("the header {name} cannot be set"));
        }
        let mut value = HeaderValue::try_from(value.as_str())
            .map_err(|_| "the value of a header is one line without control characters")?;
        value.set_sensitive(true);
        headers.insert(name, value);
    }
    Ok(headers)
}

/// Without user, password, path and query.
pub fn shown(url: &str) -> String {
    let Ok(url) = Url::parse(url) else { return "webhook".to_owned() };
    let port = url.port().map_or(String::new(), |port| format!(":{port}"));
    let rest = if url.path() == "/" && url.query().is_none() { "" } else { "..." };
    format!("{}://{}{port}/{rest}", url.scheme(), url.host_str().unwrap_or_default())
}

/// Sends the message, and adds each alarm that was taken to `arrived`. A message that is refused may be too large for a service that
/// we do not know, so its halves are tried. The first alarm that is refused alone ends the attempt.
pub(crate) async fn post(
    url: &str,
    options: &WebhookOptions,
    (message, told): (&Message, &BTreeSet<u64>),
    arrived: &mut News,
) -> Result<(), String> {
    let format = format_of(url, options);
    let whole_url = Url::parse(url).map_err(|_| "its URL is not valid".to_owned())?;
    let mut url = whole_url.clone();
    let parameter = format::take_parameter(&mut url, format)?;
    let (client, headers) = (outbound::client(&url)?, header_map(options)?);
    let send = |part: &Message| {
        let request = client.post(url.clone()).json(&format::body(format, &parameter, part));
        request.headers(headers.clone()).timeout(DELIVERY_TIMEOUT).send()
    };
    // The next part is the last.
    let mut parts = vec![message.news.clone()];
    while let Some(news) = parts.pop() {
        let has_several = news.len() > 1;
        if has_several && format == WebhookFormat::PagerDuty {
            parts.extend(news.halves().into_iter().rev());
            continue;
        }
        // PagerDuty ignores the end of an alert that was never opened.
        if format == WebhookFormat::PagerDuty
            && news.over.iter().any(|it| !told.contains(&it.number))
        {
            let begin =
                Message { news: News { raised: news.over.clone(), over: Vec::new() }, ..*message };
            let answer = send(&begin).await.map_err(|error| outbound::why_unanswered(&error))?;
            if !answer.status().is_success() {
                return Err(refusal(answer, &secrets(&whole_url, options)).await);
            }
        }
        let part = Message { news, ..*message };
        let answer = send(&part).await.map_err(|error| outbound::why_unanswered(&error))?;
        if answer.status().is_success() {
            arrived.raised.extend(part.news.raised);
            arrived.over.extend(part.news.over);
        } else if has_several && TOO_LARGE.contains(&answer.status()) {
            parts.extend(part.news.halves().into_iter().rev());
        } else {
            return Err(refusal(answer, &secrets(&whole_url, options)).await);
        }
    }
    Ok(())
}

/// The status, and the reason that the service gives.
async fn refusal(mut answer: Response, secrets: &[String]) -> String {
    let status = answer.status();
    if status.is_redirection() {
        return format!(
            "it answers {status}, and redirects are not followed: name the URL that they lead to"
        );
    }
    let mut body = Vec::new();
    while body.len() < REFUSAL_BYTES_MAX
        && let Ok(Some(chunk)) = answer.chunk().await
    {
        body.extend_from_slice(&chunk);
    }
    match reason(&String::from_utf8_lossy(&body), secrets).as_str() {
        "" => format!("it answers {status}"),
        reason => format!("it answers {status}: {reason}"),
    }
}

/// Words that a refusal must not repeat, the longest first. Error pages often quote the request.
fn secrets(url: &Url, options: &WebhookOptions) -> Vec<String> {
    let values: Vec<String> = url.query_pairs().map(|(_, value)| value.into_owned()).collect();
    let parts = [url.username(), url.password().unwrap_or_default(), url.path()].into_iter();
    let parts = parts.chain(values.iter().map(String::as_str));
    let parts = parts.chain(options.headers.values().map(|value| value.0.as_str()));
    let words = parts.flat_map(|part| part.split(|letter: char| !letter.is_alphanumeric()));
    let mut words: Vec<String> =
        words.filter(|word| word.len() >= SECRET_BYTES_MIN).map(str::to_owned).collect();
    words.sort_by_key(|word| std::cmp::Reverse(word.len()));
    words
}

/// The reason in the body of a refusal, as one short line. Empty for a web page.
fn reason(body: &str, secrets: &[String]) -> String {
    if body.trim_start().starts_with('<') {
        return String::new();
    }
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let found: Vec<&str> =
        REASON_PLACES.iter().filter_map(|place| json.pointer(place)?.as_str()).collect();
    let text = if found.is_empty() { body.to_owned() } else { found.join(": ") };
    let text = secrets.iter().fold(text, |text, secret| text.replace(secret, "***"));
    let words = text.split(|letter: char| letter.is_whitespace() || letter.is_control());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    shortened(&words.join(" "), REASON_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::Json;

    use super::*;
    use crate::message::tests::alarm;

    #[test]
    fn a_url_is_shown_without_its_secrets() {
        for (url, expect) in [
            ("https://chat.example/services/T00/B00/xyz", "https://chat.example/..."),
            ("https://me:secret@chat.example:8443/?key=1", "https://chat.example:8443/..."),
            ("http://127.0.0.1:9000", "http://127.0.0.1:9000/"),
            ("no url", "webhook"),
        ] {
            assert_eq!(shown(url), expect);
        }
    }

    #[test]
    fn only_http_is_a_webhook() {
        let check = |url: &str| check(url, None, BTreeMap::new());
        assert_eq!(check("https://chat.example/x"), Ok(WebhookOptions::default()));
        for url in ["chat.example", "ftp://chat.example/", "file:///etc/hosts", ""] {
            assert!(check(url).is_err(), "{url}");
        }
        assert!(check(&format!("https://chat.example/{}", "x".repeat(URL_BYTES_MAX))).is_err());
        assert!(check("https://events.pagerduty.com/v2/enqueue").is_err(), "it has no key");
        let workflow = check("https://prod-1.westeurope.logic.azure.com/workflows/x");
        assert_eq!(workflow.unwrap().format, Some(WebhookFormat::Teams));
    }

    #[test]
    fn a_header_cannot_change_the_request() {
        for (name, value, is_good) in [
            ("Authorization", "Bearer s3cret", true),
            ("Bearer s3cret", "", false),
            ("X-Key", "s3cret\r\nHost: other", false),
            ("Content-Length", "0", false),
        ] {
            let headers = [(name.to_owned(), value.to_owned())].into();
            let checked = check("https://chat.example/x", None, headers);
            assert_eq!(checked.is_ok(), is_good, "{name}");
            assert!(!format!("{checked:?}").contains("s3cret"), "{checked:?}");
        }
    }

    #[test]
    fn a_reason_is_one_line_without_secrets() {
        let url = Url::parse("https://chat.example/bot1:T0KEN/send?key=K3Y%2BK3YS").unwrap();
        let headers = [("x-key".to_owned(), Hidden("s3cret".to_owned()))].into();
        let secrets = secrets(&url, &WebhookOptions { format: None, headers });
        for (body, expect) in [
            (r#"{"ok": false, "description": "chat not found"}"#, "chat not found"),
            (r#"{"error": {"code": 400, "message": "Unknown name"}}"#, "Unknown name"),
            (r#"{"message": "invalid", "errors": ["no source"]}"#, "invalid: no source"),
            ("no_service\r\n\u{1b}[2J", "no_service [2J"),
            ("Cannot POST /bot1:T0KEN, K3YS, s3cret", "Cannot POST /***:***, ***, ***"),
            ("<html>Bad Gateway</html>", ""),
        ] {
            assert_eq!(reason(body, &secrets), expect);
        }
        assert_eq!(reason(&"x".repeat(10_000), &secrets).len(), REASON_BYTES_MAX);
    }

    /// A service on loopback that takes two messages, each with two alarms at most.
    async fn small_service() -> String {
        let taken = Arc::new(AtomicUsize::new(0));
        let answer = move |Json(body): Json<Value>| async move {
            let count = body["raised"].as_array().map_or(1, Vec::len);
            if count > 2 {
                (StatusCode::PAYLOAD_TOO_LARGE, "too large")
            } else if taken.fetch_add(1, Ordering::Relaxed) >= 2 {
                (StatusCode::TOO_MANY_REQUESTS, "slow down")
            } else {
                (StatusCode::OK, "")
            }
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/?routing_key=k", listener.local_addr().unwrap());
        let router = axum::Router::new().route("/", axum::routing::post(answer));
        tokio::spawn(async move { axum::serve(listener, router).await });
        url
    }

    #[tokio::test]
    async fn a_message_goes_in_parts_and_those_that_arrived_count() {
        let news = News { raised: (1..=8).map(alarm).collect(), over: Vec::new() };
        let message = Message::of(base::ClusterId(7), news);
        for (format, count) in [(WebhookFormat::Json, 4), (WebhookFormat::PagerDuty, 2)] {
            let options = WebhookOptions { format: Some(format), ..WebhookOptions::default() };
            let mut arrived = News::default();
            let sent =
                post(&small_service().await, &options, (&message, &BTreeSet::new()), &mut arrived)
                    .await;
            assert_eq!(sent.unwrap_err(), "it answers 429 Too Many Requests: slow down");
            assert_eq!(arrived.raised, message.news.raised[..count], "{format}");
        }
    }

    #[tokio::test]
    async fn an_alarm_that_pagerduty_has_missed_takes_two_events() {
        let message = Message::of(
            base::ClusterId(7),
            News { raised: Vec::new(), over: (1..=3).map(alarm).collect() },
        );
        let options =
            WebhookOptions { format: Some(WebhookFormat::PagerDuty), ..WebhookOptions::default() };
        for (told, count) in [(BTreeSet::from([1, 2, 3]), 2), (BTreeSet::new(), 1)] {
            let mut arrived = News::default();
            post(&small_service().await, &options, (&message, &told), &mut arrived)
                .await
                .unwrap_err();
            assert_eq!(arrived.over.len(), count);
        }
    }
}
