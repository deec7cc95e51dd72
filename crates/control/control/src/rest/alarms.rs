//! `/v1/alarms`, `/v1/contacts`, `/v1/mail`, `/v1/silences`: what is wrong, who is told, and when nobody is.

use std::sync::Arc;

use alarms::mail::is_address;
use alarms::{Destination, Message, mail, webhook};
use api::{
    AddContact, Alarm, AlarmRule, Alarms, ApiError, ChangeAlarm, Contact, ErrorCode, MailServer,
    NewSilence, Silence, routes,
};
use auth::{Actor, forbidden, hash_of};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use base::{UnixMs, clock};
use futures_util::future::join_all;
use planner::alarms::model::{
    Address, AlarmChange, AlarmState, ContactChange, InstanceAlarmChange, Mail, MailSecurity,
    NewAlarm, RaisedAlarm, Recipient, RuleChange, WebhookOptions,
};
use planner::alarms::{Rule as AlarmPreset, changed, find, instance_setting, setting, shown, view};
use planner::state::Command;
use planner::users::model::Hidden;

use super::app::App;
use super::failure::{Failure, parse};
use super::table::Table;
use crate::changes::commit::commit;

/// Longest silence, ms.
const SILENCE_MS_MAX: u64 = 365 * 86_400_000;
/// Longest reason of one, bytes.
const WHY_BYTES_MAX: usize = 256;
/// Longest name of a contact, bytes.
const NAME_BYTES_MAX: usize = 64;
/// Enough to tell 32 webhooks apart, and too little to guess a URL by.
const HASH_DIGITS: usize = 4;

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::ALARMS, list)
        .add(routes::CHANGE_ALARM, change)
        .add(routes::TEST_ALARM, test_rule)
        .add(routes::CONTACTS, contacts)
        .add(routes::ADD_CONTACT, add_contact)
        .add(routes::REMOVE_CONTACT, remove_contact)
        .add(routes::TEST_CONTACT, test_contact)
        .add(routes::MAIL, mail)
        .add(routes::SET_MAIL, set_mail)
        .add(routes::SILENCES, silences)
        .add(routes::ADD_SILENCE, add_silence)
        .add(routes::REMOVE_SILENCE, remove_silence)
}

fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Invalid, why)
}

/// The newest that there is, if this server leads.
fn look<T>(app: &App, look: impl FnOnce(&AlarmState, UnixMs) -> T) -> Result<T, ApiError> {
    app.controller.with(|state, _, _| look(&state.alarms, clock::unix_ms()))
}

fn preset(name: &str) -> Result<&'static AlarmPreset, ApiError> {
    find(name).ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no alarm {name:?}"))
            .hint("`pollux alarm list --rules` shows all")
    })
}

/// A user who is limited to some instances may silence and change only their alarms. An empty `instance` means all.
fn check_own(actor: &Actor, instance: &str) -> Result<(), ApiError> {
    if actor.sees(instance) {
        return Ok(());
    }
    let text = format!("{} is limited to {}", actor.who, actor.instances.join(", "));
    Err(forbidden(text).hint("name one of these instances in the field `instance`"))
}

fn check_exists(app: &App, instance: &str) -> Result<(), ApiError> {
    match app.controller.with(|state, _, _| state.instances.contains_key(instance))? {
        true => Ok(()),
        false => Err(crate::changes::facts::no_instance(instance)),
    }
}

async fn list(State(app): State<App>) -> Result<Json<Alarms>, Failure> {
    Ok(Json(look(&app, view)?))
}

async fn change(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Json<AlarmRule>, Failure> {
    let (rule, request) = (preset(&name)?, parse::<ChangeAlarm>(&body)?);
    let instance = request.instance.as_str();
    check_own(&actor, instance)?;
    let known = |state: &AlarmState| state.rule_change(rule.name, instance);
    let (before, wanted) = look(&app, |state, _| (known(state), changed(state, rule, &request)))?;
    let change = wanted.map_err(invalid)?;
    // The rules of a deleted instance can still be changed and removed.
    if !instance.is_empty() && before == RuleChange::default() {
        check_exists(&app, instance)?;
    }
    if change != before {
        let command: Command = match instance {
            "" => AlarmChange::SetRule { rule: name, change }.into(),
            _ => InstanceAlarmChange::SetRule { instance: instance.to_owned(), rule: name, change }
                .into(),
        };
        commit(&app.controller, command).await?;
    }
    let state = app.controller.consensus.state();
    Ok(Json(instance_setting(&state.alarms, rule, instance).shown(instance)))
}

/// What a contact would get.
fn example(state: &AlarmState, rule: &'static AlarmPreset, at: UnixMs) -> Alarm {
    let setting = setting(state, rule);
    let what = NewAlarm {
        rule: rule.name.to_owned(),
        severity: setting.severity,
        instance: None,
        subject: "test".to_owned(),
        occasion: 0,
        is_moment: rule.is_moment,
        message: setting.about(),
    };
    let alarm = RaisedAlarm { number: 0, what, since: at, until: None, silenced: None };
    shown(state, &alarm, at)
}

async fn test_rule(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<Vec<Contact>>, Failure> {
    let rule = preset(&name)?;
    let (alarm, recipients) = look(&app, |state, at| {
        let recipients = state.recipients.iter().map(|(id, known)| (*id, known.clone()));
        (example(state, rule, at), recipients.collect::<Vec<_>>())
    })?;
    Ok(Json(send_test(&app, Some(alarm), recipients).await))
}

async fn test_contact(
    State(app): State<App>,
    Path(id): Path<u64>,
) -> Result<Json<Contact>, Failure> {
    let recipient = look(&app, |state, _| state.recipients.get(&id).cloned())?;
    let recipient = recipient.ok_or_else(|| no_contact(id))?;
    let told = send_test(&app, None, vec![(id, recipient)]).await;
    Ok(Json(told.into_iter().next().ok_or_else(|| no_contact(id))?))
}

fn no_contact(id: u64) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("there is no contact {id}"))
        .hint("`pollux notify list` shows them")
}

/// Sends a message to each, and returns what came of it: `trouble` says why one has not arrived.
async fn send_test(
    app: &App,
    alarm: Option<Alarm>,
    recipients: Vec<(u64, Recipient)>,
) -> Vec<Contact> {
    let message = Arc::new(Message::test(app.cluster, alarm));
    let sent = recipients.into_iter().map(|(id, recipient)| {
        let message = Arc::clone(&message);
        let destination = Destination::of(&app.controller.consensus.state().alarms, &recipient);
        async move {
            let trouble = destination.deliver(&message).await.trouble;
            (id, Recipient { trouble, ..recipient })
        }
    });
    let sent = join_all(sent).await;
    for (id, recipient) in &sent {
        let id = *id;
        let change = match recipient.trouble.clone() {
            Some(why) => AlarmChange::NoteTrouble { id, why },
            // It has heard of no alarm by this.
            None => AlarmChange::Tell { id, raised: vec![], over: vec![] },
        };
        if let Err(error) = commit(&app.controller, change).await {
            tracing::debug!(%error, "what came of a test is not noted");
        }
    }
    sent.iter().map(|(id, recipient)| contact(*id, recipient)).collect()
}

fn contact(id: u64, recipient: &Recipient) -> Contact {
    let (kind, format) = match &recipient.address {
        Address::Webhook(url) => ("webhook", Some(webhook::format_of(&url.0, &recipient.options))),
        Address::Email(_) => ("email", None),
    };
    Contact {
        id,
        kind: kind.to_owned(),
        to: recipient.shown.clone(),
        name: name_of(recipient),
        severity: recipient.severity,
        trouble: recipient.trouble.clone(),
        format,
        headers: recipient.options.headers.keys().cloned().collect(),
        instances: recipient.instances.clone(),
    }
}

/// URLs of webhooks look alike without their secret parts.
fn name_of(recipient: &Recipient) -> String {
    match &recipient.address {
        Address::Webhook(Hidden(url)) if recipient.name.is_empty() => {
            let hash = hash_of(url);
            hash[hash.len() - HASH_DIGITS..].to_owned()
        }
        Address::Webhook(_) | Address::Email(_) => recipient.name.clone(),
    }
}

async fn contacts(State(app): State<App>) -> Result<Json<Vec<Contact>>, Failure> {
    let all = look(&app, |state, _| {
        let all = state.recipients.iter();
        all.map(|(id, recipient)| contact(*id, recipient)).collect::<Vec<Contact>>()
    })?;
    Ok(Json(all))
}

async fn add_contact(State(app): State<App>, body: Bytes) -> Result<Json<Contact>, Failure> {
    let AddContact { webhook, email, severity, name, format, headers, instances } = parse(&body)?;
    instances.iter().try_for_each(|instance| check_exists(&app, instance))?;
    let name = name.trim().to_owned();
    if name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        return Err(invalid(format!("name: one line, at most {NAME_BYTES_MAX} bytes")).into());
    }
    let (address, shown, options) = match (webhook, email) {
        (Some(url), None) => {
            let options = webhook::check(&url, format, headers).map_err(invalid)?;
            let shown = webhook::shown(&url);
            (Address::Webhook(Hidden(url)), shown, options)
        }
        (None, Some(_)) if format.is_some() || !headers.is_empty() => {
            return Err(invalid("only a webhook has a format and headers").into());
        }
        (None, Some(email)) if is_address(&email) => {
            (Address::Email(email.clone()), email, WebhookOptions::default())
        }
        (None, Some(email)) => return Err(invalid(format!("{email:?} is no address")).into()),
        _ => return Err(invalid("name a `webhook` or an `email`").into()),
    };
    // The oldest command that will do: config servers of an older version may take part.
    let change: Command = match address.clone() {
        address if !instances.is_empty() => {
            InstanceAlarmChange::AddContact { instances, name, address, shown, severity, options }
                .into()
        }
        Address::Webhook(url) if !options.is_empty() => {
            ContactChange::AddWebhook { name, url, shown, severity, options }.into()
        }
        address if name.is_empty() => AlarmChange::AddRecipient { address, shown, severity }.into(),
        address => AlarmChange::AddNamed { name, address, shown, severity }.into(),
    };
    commit(&app.controller, change).await?;
    let state = app.controller.consensus.state();
    let mut all = state.alarms.recipients.iter();
    let added = all.find(|(_, recipient)| recipient.address == address);
    let (id, recipient) = added.ok_or_else(|| {
        ApiError::new(ErrorCode::Conflict, "somebody has removed it again at once")
    })?;
    Ok(Json(contact(*id, recipient)))
}

async fn remove_contact(
    State(app): State<App>,
    Path(id): Path<u64>,
) -> Result<Json<Vec<Contact>>, Failure> {
    commit(&app.controller, AlarmChange::RemoveRecipient { id }).await?;
    contacts(State(app)).await
}

/// Without its password. Nothing in it: no email is sent.
fn shown_mail(mail: Option<&Mail>, ehlo_name: &str) -> MailServer {
    let Some(Mail { server, security, user, from, .. }) = mail else {
        return MailServer::default();
    };
    let security = match security {
        MailSecurity::StartTls => "starttls",
        MailSecurity::Tls => "tls",
        MailSecurity::Plain => "plain",
    };
    MailServer {
        server: server.clone(),
        security: security.to_owned(),
        user: user.clone(),
        password: String::new(),
        from: from.clone(),
        ehlo_name: ehlo_name.to_owned(),
    }
}

async fn mail(State(app): State<App>) -> Result<Json<MailServer>, Failure> {
    Ok(Json(look(&app, |state, _| shown_mail(state.mail.as_ref(), &state.ehlo_name))?))
}

async fn set_mail(State(app): State<App>, body: Bytes) -> Result<Json<MailServer>, Failure> {
    let request: MailServer = parse(&body)?;
    let wanted = look(&app, |state, _| mail::check(&request, state.mail.as_ref()))?;
    let mail = wanted.map_err(invalid)?;
    if mail.as_ref().is_some_and(|mail| mail.security == MailSecurity::Plain) {
        tracing::warn!(server = request.server, "email goes to this machine without encryption");
    }
    let ehlo_name = request.ehlo_name;
    let shown = shown_mail(mail.as_ref(), &ehlo_name);
    let change: Command = match mail {
        Some(mail) if !ehlo_name.is_empty() => ContactChange::SetMail { mail, ehlo_name }.into(),
        mail => AlarmChange::SetMail { mail }.into(),
    };
    commit(&app.controller, change).await?;
    Ok(Json(shown))
}

async fn silences(State(app): State<App>) -> Result<Json<Vec<Silence>>, Failure> {
    Ok(Json(look(&app, view)?.silences))
}

async fn add_silence(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Json<Silence>, Failure> {
    let NewSilence { rule, instance, until_ms, why } = parse(&body)?;
    let by = if actor.who.is_empty() { "REST" } else { &actor.who }.to_owned();
    let wanted = Silence { id: 0, rule, instance, until_ms, why, by };
    if !wanted.rule.is_empty() {
        preset(&wanted.rule)?;
    }
    check_own(&actor, &wanted.instance)?;
    let now = clock::unix_ms();
    if wanted.until_ms <= now || wanted.until_ms > now.plus_ms(SILENCE_MS_MAX) {
        return Err(invalid("until_ms: a time within the next year").into());
    }
    if wanted.why.len() > WHY_BYTES_MAX {
        return Err(invalid(format!("why: at most {WHY_BYTES_MAX} bytes")).into());
    }
    if !wanted.instance.is_empty() {
        check_exists(&app, &wanted.instance)?;
    }
    commit(&app.controller, AlarmChange::Silence { silence: wanted.clone() }).await?;
    let state = app.controller.consensus.state();
    // Of two that say the same the newer one is ours.
    let is_it = |known: &&Silence| Silence { id: 0, ..(*known).clone() } == wanted;
    let made = state.alarms.silences.values().rev().find(is_it).cloned();
    Ok(Json(made.unwrap_or(wanted)))
}

async fn remove_silence(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(id): Path<u64>,
) -> Result<Json<Vec<Silence>>, Failure> {
    let known = look(&app, |state, _| state.silences.get(&id).cloned())?;
    if let Some(known) = known {
        check_own(&actor, &known.instance)?;
    }
    commit(&app.controller, AlarmChange::Unsilence { id }).await?;
    let mut left = look(&app, view)?.silences;
    left.retain(|silence| actor.sees(&silence.instance));
    Ok(Json(left))
}

#[cfg(test)]
mod tests {
    use api::Severity;

    use super::*;

    #[test]
    fn webhooks_of_one_host_can_be_told_apart() {
        for (path, name, expect) in
            [("T0KEN", "", "fc26"), ("0THER", "", "b56f"), ("T0KEN", "developers", "developers")]
        {
            let recipient = Recipient {
                address: Address::Webhook(Hidden(format!("https://chat.example.org/{path}"))),
                shown: "https://chat.example.org/...".to_owned(),
                severity: Severity::Info,
                told: Default::default(),
                heard: 0,
                trouble: None,
                name: name.to_owned(),
                options: WebhookOptions::default(),
                instances: Default::default(),
            };
            assert_eq!(name_of(&recipient), expect, "{path}");
        }
    }
}
