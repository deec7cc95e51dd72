//! Routes for global instances. `{name}` is the name of the global instance.

use super::declaration::Rule::Anyone;
use super::declaration::{
    ADMINISTRATOR, Call, DATA_OPERATOR, DATA_VIEWER, OPERATOR, Retry, Rule, Scope, delete, get,
    patch, post,
};
use super::query;
use crate::{
    ChangeGlobal, CreateGlobal, GlobalConflict, GlobalHealth, GlobalInvite, GlobalStatus,
    JobStatus, JoinGlobal, LeaveGlobal, PersonRole, PromotePlan, PromoteRegion, VerifyGlobal,
};

/// A token opens all shared data, and a join sends the data of an instance elsewhere.
const DATA_ADMINISTRATOR: Rule = Rule::Data(PersonRole::Administrator);

pub const GLOBALS: Call<(), Vec<GlobalStatus>> =
    get("/v1/global", Anyone, "All global instances with their regions and channels")
        .scope(Scope::Lists(&[("", "instance")]));
pub const CREATE_GLOBAL: Call<CreateGlobal, GlobalInvite> = post(
    "/v1/global",
    DATA_ADMINISTRATOR,
    "Make an instance the first region of a global instance, and return a token for other regions",
);
pub const JOIN_GLOBAL: Call<JoinGlobal, JobStatus> = post(
    "/v1/global-joins",
    DATA_ADMINISTRATOR,
    "Make an instance a further region of a global instance; the operation's result is a text",
);
pub const GLOBAL: Call<(), GlobalStatus> = get("/v1/global/{name}", Anyone, "One global instance");
pub const CHANGE_GLOBAL: Call<ChangeGlobal, JobStatus> = patch(
    "/v1/global/{name}",
    OPERATOR,
    "Pause, resume or limit the channels of this region; the operation's result is a text",
);
pub const GLOBAL_TOKEN: Call<(), GlobalInvite> =
    post("/v1/global/{name}/token", DATA_ADMINISTRATOR, "Return a token for another region")
        .retry(Retry::Idempotent);
pub const LEAVE_GLOBAL: Call<LeaveGlobal, JobStatus> = post(
    "/v1/global/{name}/leave",
    ADMINISTRATOR,
    "Take this region out, and keep its data; the operation's result is a text",
);
pub const REMOVE_REGION: Call<(), JobStatus> = delete(
    "/v1/global/{name}/regions/{region}",
    ADMINISTRATOR,
    "Remove another region for good; the operation's result is a text",
);
pub const PROMOTE_REGION: Call<PromoteRegion, PromotePlan> =
    post("/v1/global/{name}/promote", ADMINISTRATOR, "Make this read-only region writable");
pub const GLOBAL_CONFLICTS: Call<(), Vec<GlobalConflict>> = get(
    "/v1/global/{name}/conflicts",
    DATA_VIEWER,
    "The newest conflicts in the regions that answer, newest first, with both values",
)
.query(&[query::LIMIT]);
pub const VERIFY_GLOBAL: Call<VerifyGlobal, JobStatus> = post(
    "/v1/global/{name}/verify",
    DATA_OPERATOR,
    "Compare this region with the others; the operation's result is a list of `RegionComparison`",
);
pub const GLOBAL_HEALTH: Call<(), GlobalHealth> = get(
    "/v1/global/{name}/health",
    Anyone,
    "Whether applications should use this region: 200 or 503",
)
.query(&[query::LAG_MS_MAX, query::WRITABLE])
.local()
.always_open();
