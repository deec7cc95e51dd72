//! `pollux user`: users of the console, and tokens of programs.

use api::PersonRole;
use clap::{Args, Subcommand};

use super::at::{At, Query};
use super::value::{duration, on_or_off};

#[derive(Debug, Subcommand)]
pub(crate) enum Person {
    /// Add a user, who can then use the console and the API
    #[command(after_help = "Examples:\n  pollux user add alice --role administrator\n  \
                            pollux user add bob --role operator --instance shop --password-file bob.password\n  \
                            pollux user add carol@example.com --no-password\n\n\
                            Roles: a viewer sees everything except secrets; an operator also changes data and operates instances; an \
                            administrator may do everything.\nPeople without a password sign in with a link (`pollux user link`) or \
                            with OpenID Connect.")]
    Add(AddPerson),
    /// List the users
    #[command(after_help = "Examples:\n  pollux user list\n  pollux user list --json")]
    List {
        #[command(flatten)]
        at: Query,
    },
    /// Change a user, with immediate effect
    #[command(after_help = "Examples:\n  pollux user set bob --role viewer\n  \
                            pollux user set bob --password          asks for the new one\n  \
                            pollux user set bob --instance shop --instance cart\n  \
                            pollux user set bob --all-instances --data off\n\n\
                            What is not given stays as it is. A new password ends the user's sessions.")]
    Set(SetPerson),
    /// Remove a user; their sessions end
    #[command(after_help = "Example:\n  pollux user delete bob")]
    Delete {
        /// Name of the user
        name: String,
        #[command(flatten)]
        at: At,
    },
    /// Make a link with which a user can sign in once
    #[command(
        after_help = "Examples:\n  pollux user link alice\n  pollux user link alice --expires 10m\n\n\
                            If there are no users yet, the link creates this one as an administrator. Users who signed in with a link \
                            can choose a new password."
    )]
    Link {
        /// Name of the user
        name: String,
        #[command(flatten)]
        at: Query,
        /// How long the link is valid: 90s, 30m, 1h, 7d
        #[arg(long, default_value = "1h", value_name = "TIME", value_parser = duration(60..=7 * 86_400))]
        expires: u64,
    },
    /// List where users are signed in, or end a session
    #[command(
        after_help = "Examples:\n  pollux user sessions\n  pollux user sessions --end 5f0c7a11d2e94b60"
    )]
    Sessions {
        #[command(flatten)]
        at: Query,
        /// End the session with this ID
        #[arg(long, value_name = "SESSION")]
        end: Option<String>,
    },
    /// Make, list and delete tokens, with which programs use the API
    #[command(subcommand)]
    Token(Token),
    /// Set whether everyone may read the API, or only users and programs that sign in
    #[command(
        after_help = "Example:\n  pollux user open-reading off\n\nThe default is on. With off, health checks stay open, and so do the pages \
                      of the console, which show nothing before a sign-in."
    )]
    OpenReading {
        /// `on`: everyone who can connect to a config server; `off`: only after a sign-in
        #[arg(value_name = "on|off", value_parser = on_or_off, action = clap::ArgAction::Set)]
        is_open: bool,
        #[command(flatten)]
        at: At,
    },
}

#[derive(Debug, Args)]
pub(crate) struct AddPerson {
    /// Name of the user, which may be an email address
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: At,
    /// viewer, operator or administrator
    #[arg(long, default_value = "viewer", value_name = "ROLE", value_parser = role)]
    pub(crate) role: PersonRole,
    /// The user sees and changes this instance only; may be given several times [default: all]
    #[arg(long = "instance", value_name = "NAME")]
    pub(crate) instances: Vec<String>,
    /// The user may not see keys and values
    #[arg(long)]
    pub(crate) no_data: bool,
    /// Password of the user [default: it is asked for]. Safer: the first line of a file, with --password-file FILE
    /// (`-`: standard input), or the variable POLLUX_PASSWORD
    #[arg(long, value_name = "PASSWORD", num_args = 0..=1, default_missing_value = "")]
    pub(crate) password: Option<String>,
    /// Add the user without a password
    #[arg(long, conflicts_with = "password")]
    pub(crate) no_password: bool,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct SetPerson {
    /// Name of the user
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: At,
    /// viewer, operator or administrator
    #[arg(long, value_name = "ROLE", value_parser = role, group = "change")]
    pub(crate) role: Option<PersonRole>,
    /// The user sees and changes this instance only; may be given several times
    #[arg(long = "instance", value_name = "NAME", group = "change")]
    pub(crate) instances: Vec<String>,
    /// The user sees and changes all instances
    #[arg(long, conflicts_with = "instances", group = "change")]
    pub(crate) all_instances: bool,
    /// Whether the user may see keys and values
    #[arg(long, value_name = "on|off", value_parser = on_or_off, group = "change")]
    pub(crate) data: Option<bool>,
    /// New password; without a value it is asked for. Safer: the first line of a file, with --password-file FILE
    /// (`-`: standard input), or the variable POLLUX_PASSWORD
    #[arg(long, value_name = "PASSWORD", num_args = 0..=1, default_missing_value = "", group = "change")]
    pub(crate) password: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    /// Make a token. It is shown once
    #[command(
        after_help = "Examples:\n  pollux user token create deploy --role operator --expires 90d\n  \
                            pollux user token create grafana --role viewer --expires 365d --instance shop\n\n\
                            The program sends it in the header `authorization: Bearer TOKEN`."
    )]
    Create(CreateToken),
    /// List the tokens
    #[command(after_help = "Example:\n  pollux user token list")]
    List {
        #[command(flatten)]
        at: Query,
    },
    /// Delete a token, which is refused from then on
    #[command(after_help = "Example:\n  pollux user token delete 5f0c7a11")]
    Delete {
        /// The token, or its part before the point
        id: String,
        #[command(flatten)]
        at: At,
    },
}

#[derive(Debug, Args)]
pub(crate) struct CreateToken {
    /// Name of the token, such as that of the program
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// viewer, operator or administrator
    #[arg(long, default_value = "viewer", value_name = "ROLE", value_parser = role)]
    pub(crate) role: PersonRole,
    /// The token is valid for this instance only; may be given several times [default: all]
    #[arg(long = "instance", value_name = "NAME")]
    pub(crate) instances: Vec<String>,
    /// The token may read keys and values
    #[arg(long)]
    pub(crate) data: bool,
    /// How long the token is valid: 1h, 90d, 3650d
    #[arg(long, default_value = "90d", value_name = "TIME", value_parser = duration(60..=3660 * 86_400))]
    pub(crate) expires: u64,
}

fn role(text: &str) -> Result<PersonRole, String> {
    let all = [PersonRole::Viewer, PersonRole::Operator, PersonRole::Administrator];
    let role = all.into_iter().find(|role| role.to_string() == super::value::keyword(text));
    role.ok_or_else(|| "viewer, operator or administrator".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::args::{Cli, Command, Person};

    fn parse(line: &str) -> Result<Person, clap::Error> {
        let words = ["pollux", "user"].into_iter().chain(line.split(' '));
        Cli::try_parse_from(words).map(|cli| match cli.command {
            Command::User(command) => command,
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn a_password_is_asked_for_unless_it_is_given() {
        for (line, expect) in [
            ("set bob --password --role viewer", Some("")),
            ("set bob --password=s", Some("s")),
            ("set bob --password s", Some("s")),
            ("set bob --role viewer", None),
        ] {
            match parse(line) {
                Ok(Person::Set(args)) => assert_eq!(args.password.as_deref(), expect, "{line}"),
                other => panic!("{line}: {other:?}"),
            }
        }
    }

    #[test]
    fn wrong_values_are_refused() {
        for line in [
            "set bob",
            "set bob --instance shop --all-instances",
            "add bob --role root",
            "add bob --password --no-password",
            "link bob --expires 8d",
            "token create deploy --expires 4000d",
            "open-reading",
            "open-reading maybe",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
        assert!(parse("open-reading off").is_ok() && parse("token delete 5f0c7a11").is_ok());
    }
}
