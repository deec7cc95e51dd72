//! `--dir` and `--context`, by which commands find their cluster, and `--json`.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::LazyLock;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, value_parser};

/// The value of an environment variable, unless that value is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Where everything of this host is, unless `--dir` says something else: `POLLUX_DIR`, or `./pollux-data`.
pub(crate) fn default_dir() -> PathBuf {
    let named = std::env::var_os("POLLUX_DIR").filter(|dir| !dir.is_empty());
    named.map_or_else(|| "./pollux-data".into(), PathBuf::from)
}

/// What the command line says about the cluster. `contexts::Cluster::find` adds the environment and the stored contexts.
#[derive(Clone, Debug)]
pub(crate) struct At {
    pub(crate) dir: PathBuf,
    /// `false`: `dir` is only the default.
    pub(crate) is_dir_named: bool,
    pub(crate) context: Option<String>,
}

impl At {
    /// The options of a command and its subcommands. The innermost subcommand wins.
    pub(crate) fn of(matches: &ArgMatches) -> At {
        let mut at = At { dir: default_dir(), is_dir_named: false, context: None };
        for level in std::iter::successors(Some(matches), |outer| Some(outer.subcommand()?.1)) {
            if let Ok(Some(dir)) = level.try_get_one::<PathBuf>("dir") {
                at.dir.clone_from(dir);
                at.is_dir_named = level.value_source("dir") == Some(ValueSource::CommandLine);
            }
            if let Ok(Some(context)) = level.try_get_one::<String>("context") {
                at.context = Some(context.clone());
            }
        }
        at
    }
}

// Written by hand, because a derived parser cannot tell a named directory from the default.
impl FromArgMatches for At {
    fn from_arg_matches(matches: &ArgMatches) -> Result<At, clap::Error> {
        Ok(At::of(matches))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = At::of(matches);
        Ok(())
    }
}

impl Args for At {
    fn augment_args(command: Command) -> Command {
        static DEFAULT: LazyLock<PathBuf> = LazyLock::new(default_dir);
        let dir = Arg::new("dir")
            .long("dir")
            .value_name("DIR")
            .value_parser(value_parser!(PathBuf))
            .default_value(DEFAULT.as_os_str())
            .help("Directory of `pollux up`, or of `pollux agent` on a host that joined");
        let context = Arg::new("context")
            .long("context")
            .value_name("NAME")
            .conflicts_with("dir")
            .help("Cluster of an earlier `pollux login`");
        command.args([dir, context].map(|option| option.global(true)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        At::augment_args(command)
    }
}

/// The options of a command that prints an answer of the config servers.
#[derive(Debug, Args)]
pub(crate) struct Query {
    #[command(flatten)]
    at: At,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

impl Deref for Query {
    type Target = At;

    fn deref(&self) -> &At {
        &self.at
    }
}
