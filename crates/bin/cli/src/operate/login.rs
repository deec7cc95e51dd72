//! `pollux login`, `pollux logout` and `pollux context`.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use api::client::user::{Key, ServerCheck};
use api::client::{Client, ClientError};
use api::routes::SIGN_OUT;
use api::{ErrorCode, SignIn, approval_code};
use serde_json::json;

use crate::args::{At, default_dir, login as args, variable};
use crate::contexts::{Cluster, Context, Contexts, Url, check_for};
use crate::out::{Trouble, say, show, table, trimmed, utc};
use crate::terminal::{ask_line, ask_password, is_confirmed};

/// What precedes the secret in a link of `pollux user link`.
const LINK: &str = "#sign-in=";
/// How long `--browser` waits for the user.
const APPROVAL_MAX: Duration = Duration::from_mins(10);
const ASK_EVERY: Duration = Duration::from_secs(1);

pub(crate) async fn login(args: args::Login) -> Result<()> {
    let known = Contexts::load()?;
    let (name, url) = match (&args.url, &args.context) {
        (Some(url), name) => {
            let url: Url = url.parse()?;
            let earlier = known.contexts.iter().find(|(_, context)| context.url == url);
            let name = name.as_ref().or(earlier.map(|(name, _)| name)).cloned();
            (name.unwrap_or_else(|| free_name(&known, &url)), url)
        }
        (None, name) => {
            let Some(name) = name.as_ref().or(known.current.as_ref()) else {
                bail!(Trouble::usage(
                    "the address of the cluster is missing",
                    "example: pollux login https://db1.example.org:7379"
                ));
            };
            (name.clone(), known.get(name)?.url.clone())
        }
    };
    let mut earlier = known.contexts.get(&name).into_iter().chain(known.contexts.values());
    let earlier = earlier.find(|context| context.url == url);
    let check = check_server(&url, args.fingerprint.clone(), earlier).await?;
    let mut context = Context { url, check, servers: Vec::new(), user: None, key: None };
    // Before any question for a password.
    let servers =
        context.client()?.cluster().await.map_err(|error| unreached(&context.url, &error))?;
    let text = sign_in(&mut context, args, earlier).await?;
    if matches!(context.check, ServerCheck::Pinned(_)) {
        context.servers = servers.members.into_iter().map(|member| member.address).collect();
    }
    // Another login may have ended during the questions.
    let mut known = Contexts::load()?;
    known.contexts.insert(name.clone(), context);
    known.current = Some(name.clone());
    known.save()?;
    say(text);
    tell_current(&name);
    Ok(())
}

/// The host, or the whole address if another cluster has the name of that host.
fn free_name(known: &Contexts, url: &Url) -> String {
    if known.contexts.contains_key(url.host()) { &url.address } else { url.host() }.to_owned()
}

/// Decides how the server is checked. The user confirms a CA of a cluster once, and again when that CA has changed.
async fn check_server(
    url: &Url,
    pin: Option<String>,
    earlier: Option<&Context>,
) -> Result<ServerCheck> {
    if !url.is_secure && !url.is_loopback() {
        say("warning: without TLS, others on the network can read your password and your session");
    }
    if pin.is_some() || !url.is_secure {
        return check_for(url, pin);
    }
    let Some(shown) = Client::shown_authority(&url.address).await else {
        return check_for(url, None);
    };
    let check = ServerCheck::Pinned(shown.clone());
    let news = match earlier {
        Some(earlier) if earlier.check == check => return Ok(check),
        Some(_) => {
            "has another CA than at the last login. That is expected only after `pollux trust rotate`"
        }
        None => "has its own CA",
    };
    let question = format!(
        "{url} {news}. The fingerprint is\n  {shown}\nCompare it with `pollux trust status` on a host of the cluster."
    );
    if !is_confirmed(&question)? {
        bail!(Trouble::new(
            "the CA was not confirmed, so nothing was sent",
            "give the fingerprint with --fingerprint HEX"
        ));
    }
    Ok(check)
}

fn unreached(url: &Url, error: &ClientError) -> Trouble {
    match error {
        ClientError::Stranger { why, .. } if why.contains("does not speak TLS") => {
            Trouble::new(format!("{url} has no TLS"), format!("use http://{}", url.address))
        }
        ClientError::Stranger { .. } => Trouble::new(
            format!("the certificate of {url} is not from the expected CA, so nothing was sent"),
            "check the address and --fingerprint; SSL_CERT_FILE names the CA of a reverse proxy",
        ),
        _ => Trouble::new(
            error.to_string(),
            "give the address of the console, such as https://db1.example.org:7379",
        ),
    }
}

/// Gives the context its key. Returns the line for the user.
async fn sign_in(
    context: &mut Context,
    args: args::Login,
    earlier: Option<&Context>,
) -> Result<String> {
    let url = context.url.clone();
    if let Some(token) = args.token {
        context.key = Some(Key::Token(token.trim().to_owned()));
        // Each role may list its sessions, but nobody without a key.
        return match context.client()?.sessions().await {
            Ok(_) => Ok(format!("signed in to {url} with a token")),
            Err(error) if error.code() == Some(ErrorCode::Unauthorized) => bail!(Trouble::new(
                "the token is not known, or its time is over",
                "an administrator makes a token with `pollux user token create`",
            )),
            Err(error) => Err(error.into()),
        };
    }
    let proof = match args.url.as_ref().and_then(|url| url.split_once(LINK)) {
        Some((_, link)) => SignIn { link: link.trim().to_owned(), ..SignIn::default() },
        None if args.browser => {
            let approval = base::random::token::<32>()?;
            say(format_args!(
                "Open {url}/#/cli-login in a browser, and enter this code:\n  {}",
                approval_code(&approval)
            ));
            SignIn { approval, ..SignIn::default() }
        }
        None => {
            let name = match args.user.or_else(|| earlier?.user.clone()) {
                Some(name) => name,
                None => {
                    ask_line("User", "give it with --user NAME, or sign in with --token-file FILE")?
                }
            };
            let password = match args.password.or_else(|| variable("POLLUX_PASSWORD")) {
                Some(password) => password,
                None => ask_password(&name, super::user::NO_TERMINAL)?,
            };
            SignIn { name, password, ..SignIn::default() }
        }
    };
    let (client, begun) = (context.client()?, Instant::now());
    let (key, session) = loop {
        match client.sign_in(&url.address, &proof).await {
            Err(ClientError::Refused(refusal))
                if args.browser
                    && (refusal.code == ErrorCode::NotFound || refusal.is_retryable()) => {}
            Err(ClientError::Refused(refusal)) => bail!(refusal),
            signed_in => break signed_in?,
        }
        if begun.elapsed() > APPROVAL_MAX {
            bail!(Trouble::new(
                "nobody has entered the code",
                "run the command again for a new code"
            ));
        }
        tokio::time::sleep(ASK_EVERY).await;
    };
    let (user, until) = (session.person, utc(session.until_ms.0));
    let text =
        format!("signed in to {url} as {} ({}), until {until} at the latest", user.name, user.role);
    (context.user, context.key) = (Some(user.name), Some(key));
    Ok(text)
}

/// Says whether commands without options now go to this context.
fn tell_current(name: &str) {
    let at = At { dir: default_dir(), is_dir_named: false, context: None };
    let other = match Cluster::find(&at) {
        Ok(Cluster::Remote { name: Some(used), .. }) if used == name => {
            return say(format_args!("commands now use the context {name}"));
        }
        Ok(Cluster::Directory(dir)) => format!("the directory {}", dir.display()),
        Ok(Cluster::Remote { .. }) | Err(_) => "POLLUX_URL or POLLUX_CONTEXT".to_owned(),
    };
    say(format_args!(
        "the current context is {name}, but {other} comes first here: add --context {name} to commands"
    ));
}

pub(crate) async fn logout(args: args::Logout) -> Result<()> {
    let mut known = Contexts::load()?;
    let Some(name) = args.context.or_else(|| variable("POLLUX_CONTEXT")).or(known.current.clone())
    else {
        bail!(Trouble::new(
            "there is no current context",
            "name one with --context; `pollux context list` shows them"
        ));
    };
    let context = known.get(&name)?.clone();
    known.contexts.remove(&name);
    known.current.take_if(|current| *current == name);
    known.save()?;
    say(format_args!("the context {name} is removed"));
    if let Some(Key::Token(_)) = context.key {
        say("its token stays valid until `pollux user token delete` withdraws it");
    } else if let Err(error) = context.client()?.call(SIGN_OUT, &[], &()).await
        && error.code() != Some(ErrorCode::Unauthorized)
    {
        say(format_args!(
            "warning: the session is still open, because {error}. `pollux user sessions --end ID` ends it"
        ));
    }
    Ok(())
}

pub(crate) fn context(command: args::Context) -> Result<()> {
    let mut known = Contexts::load()?;
    match command {
        args::Context::List { json } => list(&known, json),
        args::Context::Use { name } => {
            known.get(&name)?;
            known.current = Some(name.clone());
            known.save()?;
            tell_current(&name);
        }
    }
    Ok(())
}

fn list(known: &Contexts, json: bool) {
    let (mut rows, mut table) = (Vec::new(), table(&["CONTEXT", "URL", "USER", "CURRENT"]));
    for (name, Context { url, user, .. }) in &known.contexts {
        let is_current = known.current.as_ref() == Some(name);
        rows.push(json!({"name": name, "url": url, "user": user, "is_current": is_current}));
        let user = user.as_deref().unwrap_or("(a token)");
        table.add_row([name.as_str(), &url.to_string(), user, if is_current { "*" } else { "" }]);
    }
    let text = match rows.is_empty() {
        true => "there are no contexts; `pollux login URL` adds one".to_owned(),
        false => trimmed(&table),
    };
    show(json, &rows, text);
}
