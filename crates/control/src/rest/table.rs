//! The table of routes: which request does what, and who may make it. The guard, the description of the API (OpenAPI) and the
//! test of all rights go by it, so a route without a rule does not compile.

use std::sync::Arc;

use api::PersonRole;
use axum::Router;
use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, on};
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::app::App;

/// Who may make a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// Everybody who reaches the address.
    Anyone,
    /// People and tokens with this role or a higher one, and whoever has the cluster's secret.
    Role(PersonRole),
    /// The same, if they may see keys and values.
    Data(PersonRole),
    /// Processes of the cluster: with its secret, and where it has an authority with their certificate.
    Process,
    /// The handler itself looks at what the request brings: a token to join, or a password.
    Newcomer,
}

pub(crate) const VIEWER: Rule = Rule::Role(PersonRole::Viewer);
pub(crate) const OPERATOR: Rule = Rule::Role(PersonRole::Operator);
pub(crate) const ADMINISTRATOR: Rule = Rule::Role(PersonRole::Administrator);

/// For programs that collect figures; no page of the console.
const PROMETHEUS: &str = "/metrics";

/// Describes a body.
type Shape = fn(&mut SchemaGenerator) -> Schema;

/// One request that is answered.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) rule: Rule,
    /// What it does, in one sentence.
    pub(crate) about: &'static str,
    /// The body that it takes.
    pub(crate) takes: Option<Shape>,
    /// The body of the answer.
    pub(crate) gives: Option<Shape>,
    /// What may follow `?`.
    pub(crate) query: &'static [&'static str],
    /// Each config server answers it, not the leader alone.
    pub(crate) is_local: bool,
}

impl Route {
    fn new(method: Method, path: &'static str, rule: Rule, about: &'static str) -> Route {
        let (takes, gives) = (None, None);
        Route { method, path, rule, about, takes, gives, query: &[], is_local: false }
    }

    pub(super) fn get(path: &'static str, rule: Rule, about: &'static str) -> Route {
        Route::new(Method::GET, path, rule, about)
    }

    pub(super) fn post(path: &'static str, rule: Rule, about: &'static str) -> Route {
        Route::new(Method::POST, path, rule, about)
    }

    pub(super) fn put(path: &'static str, rule: Rule, about: &'static str) -> Route {
        Route::new(Method::PUT, path, rule, about)
    }

    pub(super) fn patch(path: &'static str, rule: Rule, about: &'static str) -> Route {
        Route::new(Method::PATCH, path, rule, about)
    }

    pub(super) fn delete(path: &'static str, rule: Rule, about: &'static str) -> Route {
        Route::new(Method::DELETE, path, rule, about)
    }

    pub(super) fn takes<T: JsonSchema>(self) -> Route {
        Route { takes: Some(SchemaGenerator::subschema_for::<T>), ..self }
    }

    pub(super) fn gives<T: JsonSchema>(self) -> Route {
        Route { gives: Some(SchemaGenerator::subschema_for::<T>), ..self }
    }

    pub(super) fn query(self, query: &'static [&'static str]) -> Route {
        Route { query, ..self }
    }

    pub(super) fn local(self) -> Route {
        Route { is_local: true, ..self }
    }

    /// Whether it needs rights. Those may have been withdrawn a moment ago, so only the leader answers people and programs with a
    /// token. Who is signed in is told in any case: the console shows nothing without that.
    pub(super) fn needs_rights(&self) -> bool {
        let is_own = self.method == Method::GET && self.path == "/v1/session";
        matches!(self.rule, Rule::Role(_) | Rule::Data(_)) && !is_own
    }

    /// Whether it answers with pages and files of the console, which are the same for everybody.
    pub(super) fn is_page(&self) -> bool {
        !self.path.starts_with("/v1/") && self.path != PROMETHEUS
    }
}

/// Collects the routes with their handlers.
#[derive(Default)]
pub(super) struct Table {
    router: Router<App>,
    routes: Vec<Route>,
}

impl Table {
    pub(super) fn add<H, T>(mut self, route: Route, handler: H) -> Table
    where
        H: Handler<T, App>,
        T: 'static,
    {
        let filter = MethodFilter::try_from(route.method.clone()).expect("a method of HTTP");
        self.router = self.router.route(route.path, on(filter, handler));
        self.routes.push(route);
        self
    }

    pub(super) fn finish(self) -> (Router<App>, Routes) {
        (self.router, Routes(self.routes.into()))
    }
}

/// All routes, to look up.
#[derive(Clone, Debug)]
pub(crate) struct Routes(Arc<[Route]>);

impl Routes {
    /// `path`: as the table has it, with `{name}`. HEAD is answered as GET.
    pub(super) fn find(&self, method: &Method, path: &str) -> Option<&Route> {
        let method = if method == Method::HEAD { &Method::GET } else { method };
        self.0.iter().find(|route| route.path == path && route.method == *method)
    }

    pub(crate) fn all(&self) -> &[Route] {
        &self.0
    }
}
