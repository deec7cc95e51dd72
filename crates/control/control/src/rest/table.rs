//! Binds handlers to the routes that [`api::routes`] declares. The guard and the OpenAPI document read this table.

use std::sync::Arc;

use api::routes::{Call, Route};
use axum::Router;
use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, on};

use super::app::App;

/// Collects the routes with their handlers.
#[derive(Default)]
pub(super) struct Table {
    router: Router<App>,
    routes: Vec<Route>,
}

impl Table {
    pub(super) fn add<B, A, H, T>(mut self, call: Call<B, A>, handler: H) -> Table
    where
        H: Handler<T, App>,
        T: 'static,
    {
        let route = call.route;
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
        self.0.iter().find(|route| route.path == path && route.method == method)
    }

    pub(crate) fn all(&self) -> &[Route] {
        &self.0
    }
}
