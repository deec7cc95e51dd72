//! The function of a command, and the context in which the function runs.

use catalog::{Args, CommandSpec, Flag};
use wire::resp::reply::ReplyWriter;

use crate::basics::input::Input;
use crate::basics::outcome::CmdResult;
use crate::basics::stats::Ended;
use crate::clients::client::Session;
use crate::clients::monitor::Shown;
use crate::clients::tracking::Current;
use crate::data::keyspace::Keyspace;
use crate::server::accounting::{Caller, log_call, measure};
use crate::server::node::Node;

/// The function behind a command name.
#[derive(Clone, Copy, Debug)]
pub enum Handler {
    /// Reads and changes keys, nothing else.
    Data(fn(&mut CommandContext<'_>, &Args<'_>) -> CmdResult),
    /// Needs the node: clients, configuration, pub/sub, replication.
    Node(fn(&mut NodeContext<'_>, &Args<'_>) -> CmdResult),
}

/// What one command file binds: `("get", ...)`, `("client|list", ...)`.
pub(crate) type Binding = (&'static str, Handler);

/// The context of a command. The fields are separate so that a value can be borrowed from
/// `keys` while it is written to `reply`.
#[derive(Debug)]
pub struct CommandContext<'a> {
    pub keys: &'a mut Keyspace,
    pub reply: ReplyWriter<'a>,
    pub session: &'a mut Session,
}

/// The context of a command that needs the node.
#[derive(Debug)]
pub struct NodeContext<'a> {
    pub command: CommandContext<'a>,
    pub node: &'a mut Node,
    /// Parsed input of other clients. A long-running command uses it to serve these clients in the meantime.
    pub(crate) later: &'a mut [Input],
}

impl NodeContext<'_> {
    /// Every client, the running one included.
    pub fn sessions(&self) -> impl Iterator<Item = &Session> {
        self.node.front.clients.iter().chain([&*self.command.session])
    }

    /// Notifies other clients of the changes that the running command has made so far.
    pub(crate) fn tell_news(&mut self) {
        if self.command.keys.has_news() {
            self.node.front.tell_news(
                &mut self.node.env,
                Current::running(self.command.session),
                self.command.keys,
            );
        }
    }

    /// Records a command inside a transaction or script.
    #[inline]
    pub(crate) fn account(&mut self, spec: &'static CommandSpec, args: &Args<'_>, ended: Ended) {
        if let Some(took) = measure(self.node, self.command.keys, spec, args, ended) {
            log_call(self.node, &Caller::of(self.command.session), spec, args, took);
        }
    }

    /// Shows a command inside a transaction to the clients that monitor.
    #[inline]
    pub(crate) fn show(&mut self, when: Shown, spec: &CommandSpec, args: &Args<'_>) {
        self.node.front.show_command(&mut self.node.env, when, self.command.session, spec, args);
    }

    /// Remembers the keys that a command inside a transaction or script has just read.
    pub(crate) fn remember_read(&mut self, spec: &CommandSpec, args: &Args<'_>) {
        if self.node.front.tracking.is_on() && spec.has(Flag::Readonly) {
            self.node.front.tracking.remember(self.command.session, spec, args);
        }
    }
}
