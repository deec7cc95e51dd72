//! Routes of upgrades.

use http::Method;

use super::declaration::{
    ADMINISTRATOR, Call, Untyped, VIEWER, delete, from_agent, from_server, get, post, put,
};
use super::query;
use crate::{JobStatus, MaintenanceWindow, UpgradeRequest, UpgradeStatus};

pub const UPGRADE_STATUS: Call<(), UpgradeStatus> =
    get("/v1/upgrade", VIEWER, "The open upgrade, and the program of each config server and agent");
pub const UPLOAD_PROGRAM: Untyped = put(
    "/v1/programs/{sha256}",
    ADMINISTRATOR,
    "Upload the next part of a program. The body is up to 4 MiB of the file, not JSON",
)
.query(&[query::OFFSET]);
pub const UPGRADE: Call<UpgradeRequest, JobStatus> =
    post("/v1/upgrade", ADMINISTRATOR, "Change all processes to another program, one by one");
pub const FINISH_UPGRADE: Call<(), UpgradeStatus> = post(
    "/v1/upgrade/finish",
    ADMINISTRATOR,
    "Switch the new features on, and end the chance of a rollback",
);
pub const UPGRADE_BACK: Call<(), JobStatus> =
    post("/v1/upgrade/back", ADMINISTRATOR, "Change all processes to their previous program");
pub const SET_WINDOW: Call<MaintenanceWindow, UpgradeStatus> =
    put("/v1/upgrade/window", ADMINISTRATOR, "Set when installed programs are rolled out");
pub const REMOVE_WINDOW: Call<(), UpgradeStatus> =
    delete("/v1/upgrade/window", ADMINISTRATOR, "Upgrade only on request");

pub const HOST_PROGRAM: Untyped =
    from_agent("/v1/hosts/{host}/programs/{sha256}", "A part of a program").query(&[query::OFFSET]);
pub const SERVER_PROGRAM: Untyped =
    from_server(&Method::GET, "/v1/raft/programs/{sha256}", "A part of a program")
        .query(&[query::OFFSET]);
pub const SERVER_UPGRADE: Untyped =
    from_server(&Method::POST, "/v1/raft/upgrade", "The leader's order in, a report out");
