//! Routes for the loss of the zone that had most of the config servers.
//!
//! They work without a leader only for callers with the cluster's secret: see [`Route::needs_rights`](super::Route::needs_rights).

use super::declaration::{ADMINISTRATOR, Call, post};
use crate::{TakeoverPlan, TakeoverRequest};

pub const PREVIEW_TAKEOVER: Call<TakeoverRequest, TakeoverPlan> =
    post("/v1/takeover/preview", ADMINISTRATOR, "What a takeover by this config server would lose")
        .local()
        .read_only();
pub const TAKE_OVER: Call<TakeoverRequest, TakeoverPlan> = post(
    "/v1/takeover",
    ADMINISTRATOR,
    "Go on without the majority of the config servers. This server founds a new group",
)
.local();
