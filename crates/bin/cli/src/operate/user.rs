//! `pollux user`: people, their sessions, and tokens of programs.

use anyhow::{Result, bail};
use api::client::Client;
use api::client::user::ServerCheck;
use api::{
    ApiToken, ChangePerson, CreateLink, CreateToken, ErrorCode, Link, OpenSession, Person, Settings,
};

use super::connection::connect;
use crate::address;
use crate::args::{self, user as options};
use crate::contexts::Cluster;
use crate::out::{Trouble, say, say_json, show, table, trimmed, utc};
use crate::terminal::ask_new_password;

const PASSWORD_VARIABLE: &str = "POLLUX_PASSWORD";
pub(super) const NO_TERMINAL: &str =
    "give it with --password-file FILE, or in the variable POLLUX_PASSWORD";

pub(crate) async fn user(command: args::Person) -> Result<()> {
    match command {
        args::Person::Add(args) => add(args).await,
        args::Person::List { at } => {
            let people = connect(&at)?.people().await?;
            print(&people, at.json, people_text);
            Ok(())
        }
        args::Person::Set(args) => set(args).await,
        args::Person::Delete { name, at } => {
            let person = connect(&at)?.delete_person(&name).await?;
            say(format_args!("{} is removed, and signed out everywhere", person.name));
            Ok(())
        }
        args::Person::Link { name, at, expires } => {
            let client = connect(&at)?;
            let link = client.create_link(&CreateLink { name, seconds: expires }).await?;
            if at.json {
                say_json(&link);
                return Ok(());
            }
            let Link { name, path, until_ms } = link;
            let url = console(&at, &client).await?;
            say(format_args!("{url}{path}"));
            if let Some(url) = address::forwarded_url(&url) {
                say(format_args!("through a forwarded port: {url}{path}"));
            }
            say(format_args!("{name} signs in with it once, until {}", utc(until_ms.0)));
            Ok(())
        }
        args::Person::Sessions { at, end } => {
            let client = connect(&at)?;
            let sessions = match end {
                Some(id) => client.end_session(&id).await,
                None => client.sessions().await,
            };
            let sessions = sessions?;
            print(&sessions, at.json, sessions_text);
            Ok(())
        }
        args::Person::Token(command) => token(command).await,
        args::Person::OpenReading { is_open, at } => open_reading(is_open, &at).await,
    }
}

fn print<T: serde::Serialize>(list: &[T], json: bool, text: fn(&[T]) -> String) {
    show(json, &list, text(list));
}

/// A password that was given, or is asked for.
fn password(given: String, whose: &str) -> Result<String> {
    if !given.is_empty() {
        return Ok(given);
    }
    args::variable(PASSWORD_VARIABLE).map_or_else(|| ask_new_password(whose, NO_TERMINAL), Ok)
}

async fn add(args: options::AddPerson) -> Result<()> {
    let client = connect(&args.at)?;
    match client.person(&args.name).await {
        Ok(person) => {
            let remedy = format!("`pollux user set {}` changes them", person.name);
            bail!(Trouble::new(format!("there is a user {} already", person.name), remedy));
        }
        Err(error) if error.code() == Some(ErrorCode::NotFound) => {}
        Err(error) => return Err(error.into()),
    }
    let password = match args.no_password {
        true => None,
        false => Some(password(args.password.unwrap_or_default(), &args.name)?),
    };
    let change = ChangePerson {
        role: Some(args.role),
        password,
        old_password: None,
        instances: Some(args.instances),
        sees_data: Some(!args.no_data),
    };
    let person = client.set_person(&args.name, &change).await?;
    say(people_text(std::slice::from_ref(&person)));
    if !person.has_password {
        say(format_args!("`pollux user link {}` makes a link to sign in with", person.name));
        return Ok(());
    }
    let (name, url) = (&person.name, console(&args.at, &client).await?);
    say(format_args!("{name} signs in at {url}/"));
    let check =
        pin(&args.at, &client).await.map_or(String::new(), |pin| format!(" --fingerprint {pin}"));
    say(format_args!("or with: pollux login {url} --user {name}{check}"));
    Ok(())
}

async fn set(args: options::SetPerson) -> Result<()> {
    let client = connect(&args.at)?;
    // Only `add` makes somebody new, so that a slip of the finger does not.
    let person = client.person(&args.name).await?;
    let password = args.password.map(|given| password(given, &person.name)).transpose()?;
    let change = ChangePerson {
        role: args.role,
        password,
        old_password: None,
        instances: (args.all_instances || !args.instances.is_empty()).then_some(args.instances),
        sees_data: args.data,
    };
    let person = client.set_person(&person.name, &change).await?;
    say(people_text(&[person]));
    Ok(())
}

async fn token(command: options::Token) -> Result<()> {
    match command {
        options::Token::Create(args) => {
            let request = CreateToken {
                name: args.name,
                role: args.role,
                instances: args.instances,
                sees_data: args.data,
                seconds: args.expires,
            };
            let created = connect(&args.at)?.create_token(&request).await?;
            if args.at.json {
                say_json(&created);
                return Ok(());
            }
            say(&created.token);
            say(format_args!(
                "it is not shown again; programs send it as `authorization: Bearer TOKEN`, until {}",
                utc(created.status.until_ms.0)
            ));
        }
        options::Token::List { at } => {
            let tokens = connect(&at)?.tokens().await?;
            print(&tokens, at.json, tokens_text);
        }
        options::Token::Delete { id, at } => {
            // The whole token may be given as well; its secret part is not needed.
            let id = id.split('.').next().unwrap_or_default();
            let left = connect(&at)?.delete_token(id).await?;
            say(format_args!("nobody gets in with token {id} any more; {} are left", left.len()));
        }
    }
    Ok(())
}

async fn open_reading(is_open: bool, at: &args::At) -> Result<()> {
    let client = connect(at)?;
    let settings = Settings { open_reading: Some(is_open), ..Settings::default() };
    client.set(&settings).await?;
    if is_open {
        say("everybody who reaches the config servers may read the API");
        return Ok(());
    }
    say("reading the API takes a sign-in, a token or the cluster's secret");
    let ways = client.sign_in_ways().await?;
    if !ways.password && ways.openid.is_none() {
        say(
            "note: nobody can sign in yet; `pollux user add NAME --role administrator` adds somebody",
        );
    }
    Ok(())
}

/// Where a browser finds the console.
async fn console(at: &args::At, client: &Client) -> Result<String> {
    if let Cluster::Remote { context, .. } = Cluster::find(at)? {
        return Ok(context.url.to_string());
    }
    // The leader answers for certain; where it is not known any of them will do.
    let group = client.cluster().await.ok();
    let leader = group.and_then(|group| group.members.into_iter().find(|member| member.leader));
    let first = || client.servers().into_iter().next().unwrap_or_default();
    Ok(client.url_of(&leader.map_or_else(first, |leader| leader.address)))
}

/// The pin of the CA that a login at the [`console`] meets.
async fn pin(at: &args::At, client: &Client) -> Option<String> {
    if let Ok(Cluster::Remote { context, .. }) = Cluster::find(at) {
        let ServerCheck::Pinned(pin) = context.check else { return None };
        return Some(pin);
    }
    let signer = client.trust().await.ok()?.authorities.into_iter().find(|it| it.signs)?;
    args::login::fingerprint(&signer.fingerprint).ok()
}

fn instances_text(instances: &[String]) -> String {
    if instances.is_empty() { "all".to_owned() } else { instances.join(", ") }
}

fn yes_or_no(is_so: bool) -> String {
    if is_so { "yes" } else { "no" }.to_owned()
}

fn people_text(people: &[Person]) -> String {
    if people.is_empty() {
        return "there is nobody yet; `pollux user add NAME --role administrator` adds somebody"
            .to_owned();
    }
    let mut table = table(&["USER", "ROLE", "INSTANCES", "DATA", "PASSWORD", "LAST SIGN-IN"]);
    for person in people {
        table.add_row([
            person.name.clone(),
            person.role.to_string(),
            instances_text(&person.instances),
            yes_or_no(person.sees_data),
            yes_or_no(person.has_password),
            person.last_sign_in_ms.map_or("-".to_owned(), |at| utc(at.0)),
        ]);
    }
    trimmed(&table)
}

fn sessions_text(sessions: &[OpenSession]) -> String {
    if sessions.is_empty() {
        return "nobody is signed in".to_owned();
    }
    let mut table = table(&["SESSION", "USER", "FROM", "SINCE", "LAST USED", "UNTIL"]);
    for session in sessions {
        table.add_row([
            session.id.clone(),
            session.person.clone(),
            if session.from.is_empty() { "-".to_owned() } else { session.from.clone() },
            utc(session.created_ms.0),
            utc(session.last_used_ms.0),
            utc(session.until_ms.0),
        ]);
    }
    trimmed(&table)
}

fn tokens_text(tokens: &[ApiToken]) -> String {
    if tokens.is_empty() {
        return "there are no tokens; `pollux user token create NAME` makes one".to_owned();
    }
    let mut table = table(&["TOKEN", "NAME", "ROLE", "INSTANCES", "DATA", "MADE BY", "UNTIL"]);
    for token in tokens {
        table.add_row([
            token.id.clone(),
            token.name.clone(),
            token.role.to_string(),
            instances_text(&token.instances),
            yes_or_no(token.sees_data),
            token.created_by.clone(),
            utc(token.until_ms.0),
        ]);
    }
    trimmed(&table)
}
