//! Routes for instances and their specifications.

use super::declaration::Rule::Anyone;
use super::declaration::{
    ADMINISTRATOR, Call, OPERATOR, Retry, Scope, VIEWER, delete, get, patch, post, put,
};
use super::query;
use crate::{
    Access, AccessGroup, AccessGroups, Advice, Autoscaling, ChangeAccess, ChangeGroup,
    ChangeInstance, ChangeSpec, CreateFeed, CreateInstance, CutoverOutcome, CutoverRequest,
    DrillPlan, DrillRequest, FailoverOutcome, FailoverRequest, FeedStatus, ImportRequest,
    InstanceSettings, InstanceStatus, InstanceSummary, ParameterInfo, ScalePlan, ScaleRequest,
    Spec, VerifyOrdered,
};

pub const INSTANCES: Call<(), Vec<InstanceStatus>> =
    get("/v1/instances", Anyone, "All instances with their shards and nodes")
        .scope(Scope::Lists(&[("", "name")]));
pub const CREATE_INSTANCE: Call<CreateInstance, InstanceSummary> =
    post("/v1/instances", ADMINISTRATOR, "Create an instance").retry(Retry::Idempotent);
pub const INSTANCE: Call<(), InstanceStatus> = get("/v1/instances/{name}", Anyone, "One instance");
pub const CHANGE_INSTANCE: Call<ChangeInstance, InstanceStatus> =
    patch("/v1/instances/{name}", OPERATOR, "Change an instance while it serves");
pub const DELETE_INSTANCE: Call<(), InstanceStatus> = delete(
    "/v1/instances/{name}",
    ADMINISTRATOR,
    "Delete an instance: its name and port are free, and for 7 days it can come back with its data",
)
.query(&[query::NOW, query::ARCHIVE_WAIT_MS]);
pub const ADVICE: Call<(), Advice> = get(
    "/v1/instances/{name}/advice",
    VIEWER,
    "Suggest settings from the measurements of the last day",
);
pub const LOGS: Call<(), crate::Logs> =
    get("/v1/instances/{name}/logs", OPERATOR, "The logs of all nodes and proxies").query(&[
        query::LOG_CURSOR,
        query::LOG_LINES,
        query::LOG_PROCESS,
    ]);
pub const INSTANCE_SETTINGS: Call<(), InstanceSettings> = get(
    "/v1/instances/{name}/settings",
    Anyone,
    "Parameters and users, with their history, without secrets",
);
pub const PARAMETERS: Call<(), Vec<ParameterInfo>> =
    get("/v1/parameters", Anyone, "The parameters of an instance, with their allowed values")
        .local()
        .scope(Scope::Unlimited);
pub const SCALE: Call<ScaleRequest, ScalePlan> = post(
    "/v1/instances/{name}/scale",
    OPERATOR,
    "Change the number of shards, proxies or replicas",
)
.retry(Retry::Idempotent);
pub const SET_AUTOSCALING: Call<Autoscaling, InstanceStatus> =
    put("/v1/instances/{name}/autoscaling", OPERATOR, "Let an instance grow and shrink by itself");
pub const END_AUTOSCALING: Call<(), InstanceStatus> =
    delete("/v1/instances/{name}/autoscaling", OPERATOR, "Keep the present size from now on")
        .retry(Retry::Idempotent);
pub const FAILOVER: Call<FailoverRequest, FailoverOutcome> =
    post("/v1/instances/{name}/failover", OPERATOR, "Move the master without loss");
pub const DRILL: Call<DrillRequest, DrillPlan> =
    post("/v1/instances/{name}/drill", OPERATOR, "Provoke a failure");
pub const VERIFY: Call<(), VerifyOrdered> =
    post("/v1/instances/{name}/verify", OPERATOR, "Compare the replicas with their masters")
        .retry(Retry::Idempotent);
pub const IMPORT: Call<ImportRequest, InstanceSummary> =
    post("/v1/imports", ADMINISTRATOR, "Create an instance that follows a running server")
        .query(&[query::FILE, query::FORCE, query::ANY_PORT, query::DATA_BYTES]);
pub const CUTOVER: Call<CutoverRequest, CutoverOutcome> = post(
    "/v1/instances/{name}/cutover",
    OPERATOR,
    "Let an instance take the place of the server that it follows",
);
pub const FEEDS: Call<(), Vec<FeedStatus>> =
    get("/v1/instances/{name}/feeds", VIEWER, "The change feeds, with the lag of their groups");
pub const CREATE_FEED: Call<CreateFeed, FeedStatus> = post(
    "/v1/instances/{name}/feeds",
    OPERATOR,
    "Create a change feed; answered when nodes and proxies have the feed",
);
pub const FEED: Call<(), FeedStatus> =
    get("/v1/instances/{name}/feeds/{feed}", VIEWER, "One change feed");
pub const DELETE_FEED: Call<(), FeedStatus> =
    delete("/v1/instances/{name}/feeds/{feed}", OPERATOR, "Delete a change feed");
pub const ACCESS: Call<(), Access> =
    get("/v1/instances/{name}/access", VIEWER, "Who may connect to an instance");
pub const CHANGE_ACCESS: Call<ChangeAccess, Access> = patch(
    "/v1/instances/{name}/access",
    OPERATOR,
    "Change who may connect; answered when nodes and proxies apply the change",
);
pub const ACCESS_GROUPS: Call<(), AccessGroups> =
    get("/v1/access/groups", VIEWER, "Groups of networks, which instances can share");
pub const SET_ACCESS_GROUP: Call<Vec<String>, AccessGroup> =
    put("/v1/access/groups/{name}", ADMINISTRATOR, "Make a group, or replace its networks");
pub const CHANGE_ACCESS_GROUP: Call<ChangeGroup, AccessGroup> =
    patch("/v1/access/groups/{name}", ADMINISTRATOR, "Add networks to a group, and remove some");
pub const REMOVE_ACCESS_GROUP: Call<(), ()> =
    delete("/v1/access/groups/{name}", ADMINISTRATOR, "Remove a group that no instance uses");
pub const SPECS: Call<(), Vec<Spec>> =
    get("/v1/specs", Anyone, "All specifications").scope(Scope::Unlimited);
pub const SPEC: Call<(), Spec> =
    get("/v1/specs/{name}", Anyone, "One specification").scope(Scope::Unlimited);
pub const CHANGE_SPEC: Call<ChangeSpec, Spec> =
    patch("/v1/specs/{name}", ADMINISTRATOR, "Add or change a specification");
pub const DELETE_SPEC: Call<(), Vec<Spec>> =
    delete("/v1/specs/{name}", ADMINISTRATOR, "Remove a specification, and list the rest");
