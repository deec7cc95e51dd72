//! How this config server calls the others: one client, with this server's certificate and the cluster's secret.

use std::sync::Arc;
use std::time::Duration;

use api::routes::Call;
use api::{CLUSTER_HEADER, SECRET_HEADER};
use base::ClusterId;
use reqwest::{Method, RequestBuilder, redirect};
use trust::Credentials;

/// A server that is switched off does not accept a connection within this.
const CONNECT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(crate) struct Peers {
    http: reqwest::Client,
    scheme: &'static str,
    cluster: ClusterId,
    secret: Arc<str>,
}

impl Peers {
    /// Without credentials calls are plain.
    pub(crate) fn new(
        cluster: ClusterId,
        secret: &str,
        credentials: Option<&Arc<Credentials>>,
    ) -> Result<Peers, reqwest::Error> {
        let http = reqwest::Client::builder()
            .no_proxy()
            .tcp_nodelay(true)
            .connect_timeout(CONNECT)
            // Answers for a browser lead it elsewhere, not this server.
            .redirect(redirect::Policy::none())
            .tls_backend_preconfigured(trust::rules_for_http(credentials))
            .build()?;
        let scheme = if credentials.is_some() { "https" } else { "http" };
        Ok(Peers { http, scheme, cluster, secret: secret.into() })
    }

    /// A request to the server at `address`, for a route without parameters.
    pub(crate) fn request<B, A>(&self, call: Call<B, A>, address: &str) -> RequestBuilder {
        self.call(call.route.method.clone(), address, call.route.path)
    }

    /// A request to the server at `address`; `path` begins with a slash.
    pub(crate) fn call(&self, method: Method, address: &str, path: &str) -> RequestBuilder {
        self.http
            .request(method, format!("{}://{address}{path}", self.scheme))
            .header(CLUSTER_HEADER, self.cluster.to_string())
            .header(SECRET_HEADER, &*self.secret)
    }
}
