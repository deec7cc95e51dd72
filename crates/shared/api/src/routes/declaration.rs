//! The types that declare a route, and the functions that build a declaration.

use std::marker::PhantomData;

use http::Method;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::query::Parameter;
use crate::PersonRole;

/// Who may make a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// Everybody who reaches the address, unless the cluster requires a sign-in for reading.
    Anyone,
    /// Users and tokens with this role or a higher role, and callers with the cluster's secret.
    Role(PersonRole),
    /// As `Role`, but the caller also needs the right to see keys and values.
    Data(PersonRole),
    /// Processes of the cluster. They send its secret, and their certificate if links are encrypted.
    Process,
    /// The handler itself checks the credentials in the request: a join token, or a password.
    Newcomer,
}

pub(super) const VIEWER: Rule = Rule::Role(PersonRole::Viewer);
pub(super) const OPERATOR: Rule = Rule::Role(PersonRole::Operator);
pub(super) const ADMINISTRATOR: Rule = Rule::Role(PersonRole::Administrator);
pub(super) const DATA_VIEWER: Rule = Rule::Data(PersonRole::Viewer);
pub(super) const DATA_OPERATOR: Rule = Rule::Data(PersonRole::Operator);

/// What a route allows to users and tokens that are limited to some instances.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// Allowed only if the path names one of their instances. This is the default, so a new route leaks nothing.
    NamedInstance,
    /// Allowed: the response is the same for all callers, or the handler limits the response itself.
    Unlimited,
    /// Allowed, and lists in the response are filtered. Each pair is the JSON pointer to a list, and the field of its
    /// elements that names the instance. With an empty field name the list is emptied.
    Lists(&'static [(&'static str, &'static str)]),
    /// Allowed if the query asks only for metrics of their instances.
    RequestedMetrics,
    /// Allowed, and metrics of other instances are removed from the response.
    FilteredMetrics,
}

/// Whether a client sends a request again after the response was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retry {
    /// The request only reads, or its sender repeats it regularly anyway.
    Always,
    /// A change that is safe to make twice. If the retry is refused, the first attempt may be the cause.
    Idempotent,
    Never,
}

/// Returns the JSON Schema of a body.
type Describe = fn(&mut SchemaGenerator) -> Schema;

/// A method and a path, with all that server, client and OpenAPI document need to know about them.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    pub method: &'static Method,
    /// With parameters in braces: `/v1/instances/{name}`.
    pub path: &'static str,
    pub rule: Rule,
    pub scope: Scope,
    /// One sentence for the OpenAPI document.
    pub summary: &'static str,
    pub request: Option<Describe>,
    pub response: Option<Describe>,
    pub query: &'static [Parameter],
    pub retry: Retry,
    /// Every config server answers, not only the leader.
    pub is_local: bool,
    /// Needs no sign-in, even if the cluster requires a sign-in for reading.
    pub is_always_open: bool,
    /// The request changes nothing, so the audit log gets no entry.
    pub is_read_only: bool,
}

impl Route {
    /// Whether `call` declares this route.
    pub fn is<B, A>(&self, call: Call<B, A>) -> bool {
        self.path == call.route.path && self.method == call.route.method
    }

    /// Whether the caller's rights must be up to date. Only the leader knows whether rights were just withdrawn, so only
    /// the leader answers users and tokens. The current session is an exception: the console shows nothing without it.
    pub fn needs_rights(&self) -> bool {
        matches!(self.rule, Rule::Role(_) | Rule::Data(_)) && !self.is(super::SESSION)
    }

    /// Whether the route serves pages or files of the console, which are the same for all callers.
    pub fn is_page(&self) -> bool {
        !self.path.starts_with("/v1/") && !self.is(super::PROMETHEUS)
    }
}

/// A route with the types of its request body `B` and its response body `A`. `()` stands for no body.
#[derive(Debug)]
pub struct Call<B, A> {
    pub route: Route,
    bodies: PhantomData<fn(B) -> A>,
}

/// A route whose bodies are not JSON types of this crate: pages, text, messages between config servers.
pub type Untyped = Call<(), ()>;

impl<B, A> Clone for Call<B, A> {
    fn clone(&self) -> Call<B, A> {
        *self
    }
}

impl<B, A> Copy for Call<B, A> {}

impl<B, A> Call<B, A> {
    const fn new(
        method: &'static Method,
        path: &'static str,
        rule: Rule,
        summary: &'static str,
    ) -> Call<B, A> {
        let route = Route {
            method,
            path,
            rule,
            scope: Scope::NamedInstance,
            summary,
            request: None,
            response: None,
            query: &[],
            retry: Retry::Never,
            is_local: false,
            is_always_open: false,
            is_read_only: false,
        };
        Call { route, bodies: PhantomData }
    }

    /// Replaces the default of the method: GET is always retried, PUT and PATCH are idempotent, POST and DELETE are
    /// never retried.
    #[must_use]
    pub const fn retry(mut self, retry: Retry) -> Call<B, A> {
        self.route.retry = retry;
        self
    }

    /// For a caller that needs only the outcome.
    pub const fn ignoring_response(self) -> Call<B, ()> {
        Call { route: self.route, bodies: PhantomData }
    }

    pub(super) const fn scope(mut self, scope: Scope) -> Call<B, A> {
        self.route.scope = scope;
        self
    }

    pub(super) const fn query(mut self, query: &'static [Parameter]) -> Call<B, A> {
        self.route.query = query;
        self
    }

    pub(super) const fn local(mut self) -> Call<B, A> {
        self.route.is_local = true;
        self
    }

    pub(super) const fn always_open(mut self) -> Call<B, A> {
        self.route.is_always_open = true;
        self
    }

    pub(super) const fn read_only(mut self) -> Call<B, A> {
        self.route.is_read_only = true;
        self
    }
}

impl<B: JsonSchema, A: JsonSchema> Call<B, A> {
    const fn described(mut self) -> Call<B, A> {
        self.route.request = describe::<B>();
        self.route.response = describe::<A>();
        self
    }
}

/// `None` for `()`.
const fn describe<T: JsonSchema>() -> Option<Describe> {
    if size_of::<T>() == 0 { None } else { Some(SchemaGenerator::subschema_for::<T>) }
}

pub(super) const fn get<A: JsonSchema>(
    path: &'static str,
    rule: Rule,
    summary: &'static str,
) -> Call<(), A> {
    Call::new(&Method::GET, path, rule, summary).described().retry(Retry::Always).read_only()
}

pub(super) const fn post<B: JsonSchema, A: JsonSchema>(
    path: &'static str,
    rule: Rule,
    summary: &'static str,
) -> Call<B, A> {
    Call::new(&Method::POST, path, rule, summary).described()
}

pub(super) const fn put<B: JsonSchema, A: JsonSchema>(
    path: &'static str,
    rule: Rule,
    summary: &'static str,
) -> Call<B, A> {
    Call::new(&Method::PUT, path, rule, summary).described().retry(Retry::Idempotent)
}

pub(super) const fn patch<B: JsonSchema, A: JsonSchema>(
    path: &'static str,
    rule: Rule,
    summary: &'static str,
) -> Call<B, A> {
    Call::new(&Method::PATCH, path, rule, summary).described().retry(Retry::Idempotent)
}

pub(super) const fn delete<A: JsonSchema>(
    path: &'static str,
    rule: Rule,
    summary: &'static str,
) -> Call<(), A> {
    Call::new(&Method::DELETE, path, rule, summary).described()
}

/// A POST from an agent. The OpenAPI document leaves the route out, so the bodies need no schema.
pub(super) const fn from_agent<B, A>(path: &'static str, summary: &'static str) -> Call<B, A> {
    Call::new(&Method::POST, path, Rule::Process, summary).retry(Retry::Always)
}

/// A request from another config server.
pub(super) const fn from_server(
    method: &'static Method,
    path: &'static str,
    summary: &'static str,
) -> Untyped {
    Call::new(method, path, Rule::Process, summary).local()
}
