//! `pollux health`.

use clap::Args;

use super::at::Query;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  pollux health\n  pollux health default --json\n  \
                        pollux health default || page-somebody\n\n\
                        Exit code: 0 when all is healthy, 1 when clients are served but something needs attention, \
                        2 when clients are not served or the state is unknown.\n\
                        Load balancers can ask any config server: GET /v1/health[/NAME] answers 200 or 503.")]
pub(crate) struct Health {
    /// Name of an instance [default: everything]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) at: Query,
}
