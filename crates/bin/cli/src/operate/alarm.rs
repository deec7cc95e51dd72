//! `pollux alarm` and `pollux notify`: what is wrong, when that is told, and to whom.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use api::{
    AddContact, Alarm, AlarmRule, Alarms, ChangeAlarm, Contact, MailServer, NewSilence, Silence,
};
use base::text::lasted;
use base::{UnixMs, clock};

use super::connection::connect;
use crate::args::alarm::{ContactKind, Mail, SetAlarm, SilenceAlarms};
use crate::moment::Moment;
use crate::out::{Trouble, or_dash, say, say_json, show, table, trimmed};
use crate::{args, secrets};

/// Alarms that are over and shown to a person.
const OVER_COUNT: usize = 20;

pub(crate) async fn alarm(command: args::Alarm) -> Result<()> {
    match command {
        args::Alarm::List { at, rules, over, json } => {
            let found = connect(&at)?.alarms().await?;
            match (json, rules, over) {
                (true, _, _) => say_json(&found),
                (false, true, _) => say(rules_text(&[found.rules, found.instance_rules].concat())),
                (false, false, true) => say(over_text(&found.over)),
                (false, false, false) => say(raised_text(&found)),
            }
        }
        args::Alarm::Set(args) => set(&args).await?,
        args::Alarm::Test { rule, at } => {
            let told = connect(&at)?.test_alarm(&rule).await?;
            show(at.json, &told, contacts_text(&told));
            check_arrived(&told)?;
        }
        args::Alarm::Silence(args) => silence(args).await?,
        args::Alarm::Unsilence { id, at } => {
            let left = connect(&at)?.unsilence(id).await?;
            say(format_args!("silence {id} is over; left: {}", left.len()));
        }
    }
    Ok(())
}

pub(crate) async fn notify(command: args::Notify) -> Result<()> {
    match command {
        args::Notify::Add { kind, to, at, severity, instance, name, format, header } => {
            let to = if to == "-" { from_input()? } else { to };
            let (webhook, email) = match kind {
                ContactKind::Webhook => (Some(to), None),
                ContactKind::Email => (None, Some(to)),
            };
            let headers = headers(&header)?;
            let instances = instance.into_iter().collect();
            let request = AddContact { webhook, email, severity, name, format, headers, instances };
            let client = connect(&at)?;
            let added = client.add_contact(&request).await?;
            if at.json {
                say_json(&added);
                return Ok(());
            }
            let (to, id) = (full_name(&added), added.id);
            if request.email.is_some()
                && let Ok(mail) = client.mail().await
                && mail.server.is_empty()
            {
                say(format_args!("{to} is contact {id}, but {}", mail_text(&mail)));
                return Ok(());
            }
            let format = added.format.map(|it| format!(", in the format {it}")).unwrap_or_default();
            say(format_args!(
                "added contact {id}: {to}{format}. To test it: `pollux notify test {id}`"
            ));
        }
        args::Notify::List { at } => {
            let contacts = connect(&at)?.contacts().await?;
            show(at.json, &contacts, contacts_text(&contacts));
        }
        args::Notify::Remove { id, at } => {
            let left = connect(&at)?.remove_contact(id).await?;
            say(format_args!("contact {id} is told nothing any more; left: {}", left.len()));
        }
        args::Notify::Test { id, at } => {
            let told = connect(&at)?.test_contact(id).await?;
            check_arrived(std::slice::from_ref(&told))?;
            say(format_args!("{} has taken the message", full_name(&told)));
        }
        args::Notify::Mail(args) => mail(args).await?,
    }
    Ok(())
}

/// Reads `NAME: VALUE`. No message repeats a line, as it may hold a token.
fn headers(lines: &[String]) -> Result<BTreeMap<String, String>> {
    let mut headers = BTreeMap::new();
    for line in lines {
        let Some((name, value)) = line.split_once(':') else {
            bail!(Trouble::usage("--header has no colon", "write --header 'NAME: VALUE'"));
        };
        if headers.insert(name.trim().to_ascii_lowercase(), value.trim().to_owned()).is_some() {
            bail!(Trouble::usage("two headers have the same name", "join their values by a comma"));
        }
    }
    Ok(headers)
}

/// With what tells it from others at the same host.
fn full_name(contact: &Contact) -> String {
    match contact.name.as_str() {
        "" => contact.to.clone(),
        name => format!("{} ({name})", contact.to),
    }
}

/// The first line of standard input.
fn from_input() -> Result<String> {
    let line = base::text_file::first_line(&secrets::read_input()?)?;
    let line = line.trim();
    if line.is_empty() {
        let remedy = "its first line is to be the URL or the address";
        bail!(Trouble::usage("standard input is empty", remedy));
    }
    Ok(line.to_owned())
}

async fn set(args: &SetAlarm) -> Result<()> {
    let change = ChangeAlarm {
        on: (args.on || args.off).then_some(args.on),
        threshold: args.threshold,
        seconds: args.lasts,
        severity: args.severity,
        is_default: args.default,
        instance: args.instance.clone().unwrap_or_default(),
    };
    let rule = connect(&args.at)?.change_alarm(&args.rule, &change).await?;
    show(args.at.json, &rule, rules_text(std::slice::from_ref(&rule)));
    Ok(())
}

async fn silence(args: SilenceAlarms) -> Result<()> {
    let wanted = NewSilence {
        rule: args.rule.unwrap_or_default(),
        instance: args.instance.unwrap_or_default(),
        until_ms: clock::unix_ms().plus_ms(args.lasts.saturating_mul(1000)),
        why: args.why.unwrap_or_default(),
    };
    let made = connect(&args.at)?.silence(&wanted).await?;
    show(args.at.json, &made, silence_text(&made));
    Ok(())
}

async fn mail(args: Mail) -> Result<()> {
    let client = connect(&args.at)?;
    let server = match (args.server, args.off) {
        (None, false) => client.mail().await,
        (None, true) => client.set_mail(&MailServer::default()).await,
        (Some(server), _) => {
            let wanted = MailServer {
                server,
                security: args.security.unwrap_or_default(),
                user: args.user.unwrap_or_default(),
                password: args.password.unwrap_or_default(),
                from: args.from.unwrap_or_default(),
                ehlo_name: args.ehlo_name.unwrap_or_default(),
            };
            client.set_mail(&wanted).await
        }
    };
    let server = server?;
    show(args.json, &server, mail_text(&server));
    Ok(())
}

fn mail_text(mail: &MailServer) -> String {
    let MailServer { server, security, user, from, ehlo_name, .. } = mail;
    if server.is_empty() {
        return "no email is sent: name a server with `pollux notify mail --server HOST:PORT --from ADDRESS`"
            .to_owned();
    }
    let login = if user.is_empty() { String::new() } else { format!(" as {user}") };
    let warning = match security.as_str() {
        "plain" => "\nwarning: it is not encrypted; whoever may listen on this machine can read it",
        _ => "",
    };
    let ehlo = if ehlo_name.is_empty() { String::new() } else { format!(", EHLO {ehlo_name}") };
    format!("email goes through {server} ({security}){login}, from {from}{ehlo}{warning}")
}

/// The command fails if a message has not arrived.
fn check_arrived(told: &[Contact]) -> Result<()> {
    if told.is_empty() {
        bail!(Trouble::new("alarms have no contact", "add somebody: `pollux notify add --help`"));
    }
    let missed = told.iter().filter_map(|contact| Some((contact, contact.trouble.as_ref()?)));
    let missed: Vec<String> = missed
        .map(|(contact, why)| format!("{} has not got it: {why}", full_name(contact)))
        .collect();
    if missed.is_empty() {
        return Ok(());
    }
    bail!(Trouble::new(missed.join("\n"), "`pollux notify list` shows all contacts"))
}

/// The subject, with its instance where that is another word.
fn place(alarm: &Alarm) -> String {
    match &alarm.instance {
        Some(instance) if *instance != alarm.subject => format!("{} ({instance})", alarm.subject),
        Some(_) | None => alarm.subject.clone(),
    }
}

/// One line for `pollux status`, with the rules of all alarms that are raised.
pub(super) fn summary(raised: &[Alarm]) -> Option<String> {
    let mut rules: Vec<String> = Vec::new();
    for alarm in raised {
        let silenced = if alarm.silenced.is_some() { " (silenced)" } else { "" };
        let rule = format!("{}{silenced}", alarm.rule);
        if !rules.contains(&rule) {
            rules.push(rule);
        }
    }
    (!rules.is_empty()).then(|| format!("alarms: {}; see `pollux alarm list`", rules.join(", ")))
}

fn raised_text(found: &Alarms) -> String {
    let mut lines: Vec<String> = found.raised.iter().map(alarm_text).collect();
    if lines.is_empty() {
        lines.push("no alarm is raised".to_owned());
    }
    lines.extend(found.silences.iter().map(silence_text));
    lines.join("\n")
}

fn alarm_text(alarm: &Alarm) -> String {
    let silenced = match alarm.silenced {
        Some(id) => format!(" (nobody is told: silence {id})"),
        None => String::new(),
    };
    let (severity, since) = (alarm.severity.name().to_uppercase(), Moment(alarm.since_ms));
    let Alarm { rule, message, means, advice, .. } = alarm;
    format!(
        "{severity} {rule} {}: {message}\n  since {since}{silenced}\n  {means}\n  {advice}\n",
        place(alarm)
    )
}

fn silence_text(silence: &Silence) -> String {
    let Silence { id, rule, instance, until_ms, why, by } = silence;
    let of = |what: &str, name: &str| match name {
        "" => String::new(),
        name => format!(" {what} {name}"),
    };
    let what = if rule.is_empty() { "any alarm".to_owned() } else { format!("alarm {rule}") };
    let (instance, by) = (of("of", instance), of("by", by));
    // A reason must not forge further lines of the list.
    let why =
        if why.is_empty() { String::new() } else { format!(": {}", why.replace('\n', "\\n")) };
    format!("silence {id}: nobody is told of {what}{instance} until {}{by}{why}", Moment(*until_ms))
}

fn over_text(over: &[Alarm]) -> String {
    if over.is_empty() {
        return "there was no alarm yet".to_owned();
    }
    let mut table = table(&["SINCE", "LASTED", "SEVERITY", "ALARM", "SUBJECT", "MESSAGE"]);
    for alarm in over.iter().take(OVER_COUNT) {
        let UnixMs(until) = alarm.until_ms.unwrap_or(alarm.since_ms);
        table.add_row([
            Moment(alarm.since_ms).to_string(),
            lasted(until.saturating_sub(alarm.since_ms.0) / 1000),
            alarm.severity.to_string(),
            alarm.rule.clone(),
            place(alarm),
            alarm.message.clone(),
        ]);
    }
    trimmed(&table)
}

fn rules_text(rules: &[AlarmRule]) -> String {
    let mut table = table(&["ALARM", "SEVERITY", "RAISED WHEN"]);
    for rule in rules {
        let about = if rule.on { rule.about.clone() } else { format!("off ({})", rule.about) };
        let name = match rule.instance.as_str() {
            "" => rule.name.clone(),
            instance => format!("{} of {instance}", rule.name),
        };
        table.add_row([name, rule.severity.to_string(), about]);
    }
    trimmed(&table)
}

fn contacts_text(contacts: &[Contact]) -> String {
    if contacts.is_empty() {
        return "alarms have no contact: see `pollux notify add --help`".to_owned();
    }
    let mut table =
        table(&["ID", "NAME", "KIND", "FORMAT", "TO", "FROM SEVERITY", "INSTANCES", "TROUBLE"]);
    for contact in contacts {
        let instances: Vec<&str> = contact.instances.iter().map(String::as_str).collect();
        table.add_row([
            contact.id.to_string(),
            contact.name.clone(),
            contact.kind.clone(),
            or_dash(contact.format.map(|format| format.to_string())),
            contact.to.clone(),
            contact.severity.to_string(),
            if instances.is_empty() { "all".to_owned() } else { instances.join(",") },
            or_dash(contact.trouble.clone()),
        ]);
    }
    trimmed(&table)
}

#[cfg(test)]
mod tests {
    use api::Severity;

    use super::*;

    fn alarm() -> Alarm {
        serde_json::from_value(serde_json::json!({
            "number": 7, "rule": "node-down", "severity": "warning", "instance": "shop", "subject": "node-2",
            "message": "it died", "means": "A copy is missing.", "advice": "Look at its log.", "since_ms": 0,
        }))
        .unwrap()
    }

    #[test]
    fn an_alarm_says_since_when_and_what_to_do() {
        let found = Alarms { raised: vec![alarm()], ..Alarms::default() };
        let text = raised_text(&found);
        for part in ["WARNING node-down node-2 (shop): it died", "1970", "Look at its log."] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }
        assert_eq!(raised_text(&Alarms::default()), "no alarm is raised");
    }

    #[test]
    fn a_message_that_has_not_arrived_is_an_error() {
        let contact = |trouble: Option<&str>| Contact {
            id: 1,
            kind: "webhook".to_owned(),
            to: "https://chat.example/...".to_owned(),
            name: "developers".to_owned(),
            severity: Severity::Info,
            trouble: trouble.map(str::to_owned),
            format: None,
            headers: Vec::new(),
            instances: Default::default(),
        };
        assert!(check_arrived(&[contact(None)]).is_ok());
        assert!(check_arrived(&[]).is_err(), "there is nobody");
        let error = check_arrived(&[contact(None), contact(Some("it answers 404"))]).unwrap_err();
        let told = "https://chat.example/... (developers) has not got it: it answers 404";
        assert!(error.to_string().contains(told), "{error}");
    }
}
