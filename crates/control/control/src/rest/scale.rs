//! `POST /v1/instances/{name}/scale`: another size for an instance, while clients work.

use api::ScalePlan;
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::{Extension, Json};

use super::app::App;
use super::failure::{Failure, parse};
use crate::operations::scale::order;

pub(super) async fn scale(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<ScalePlan>, Failure> {
    Ok(Json(order(&app.controller, &name, &parse(&body)?, &actor.who, Some(&app.browser)).await?))
}
