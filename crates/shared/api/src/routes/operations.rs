//! Routes of operations. The handlers show a caller who is limited to some instances only their own operations.

use super::declaration::{Call, OPERATOR, Scope, VIEWER, get, post};
use super::query;
use crate::{JobStatus, OperationStatus};

pub const OPERATIONS: Call<(), Vec<OperationStatus>> =
    get("/v1/operations", VIEWER, "Running and recent operations, newest first")
        .query(&[query::INSTANCE])
        .scope(Scope::Unlimited);
pub const OPERATION: Call<(), OperationStatus> =
    get("/v1/operations/{id}", VIEWER, "Progress and result of an operation")
        .scope(Scope::Unlimited);
pub const CANCEL_OPERATION: Call<(), OperationStatus> = post(
    "/v1/operations/{id}/cancel",
    OPERATOR,
    "Stop an operation, and take its work back as far as that is safe",
)
.scope(Scope::Unlimited);
pub const JOB: Call<(), JobStatus> = get(
    "/v1/jobs/{id}",
    VIEWER,
    "An operation in short form; keys only for callers who may see data",
)
.scope(Scope::Unlimited);
