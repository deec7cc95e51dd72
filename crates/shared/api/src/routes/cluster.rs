//! Routes for the whole cluster: status, hosts, config servers and certificates.

use super::declaration::Rule::{Anyone, Newcomer};
use super::declaration::{ADMINISTRATOR, Call, Retry, Scope, delete, get, patch, post};
use super::query;
use crate::{
    AddServer, Capacity, ChangeHost, ClientCa, ClusterStatus, CreateInvite, HostStatus,
    InviteStatus, Invited, JoinAnswer, JoinRequest, RebalancePlan, RebalanceRequest,
    RotateClientCa, ServerAdded, Settings, Status, TrustStatus,
};

pub const CLUSTER: Call<(), ClusterStatus> =
    get("/v1/cluster", Anyone, "The config servers").local().always_open().scope(Scope::Unlimited);
pub const STATUS: Call<(), Status> = get("/v1/status", Anyone, "The state of everything")
    .query(&[query::ONLY_INSTANCE])
    .scope(Scope::Lists(&[
        ("/instances", "name"),
        ("/hosts", ""),
        ("/warnings", ""),
        ("/capabilities/missing", ""),
        ("/alarms", "instance"),
    ]));
pub const HOSTS: Call<(), Vec<HostStatus>> = get("/v1/hosts", Anyone, "The machines");
pub const CHANGE_HOST: Call<ChangeHost, HostStatus> =
    patch("/v1/hosts/{host}", ADMINISTRATOR, "Drain a host, or let it have nodes again");
pub const REMOVE_HOST: Call<(), HostStatus> =
    delete("/v1/hosts/{host}", ADMINISTRATOR, "Remove a host that is empty, or lost for good")
        .query(&[query::LOST]);
pub const CAPACITY: Call<(), Capacity> = get(
    "/v1/capacity",
    Anyone,
    "The promised and the free memory, and whether the loss of a host or a zone would fit",
);
pub const REBALANCE: Call<RebalanceRequest, RebalancePlan> =
    post("/v1/rebalance", ADMINISTRATOR, "Even out nodes and masters over the hosts")
        .retry(Retry::Idempotent);
pub const SETTINGS: Call<(), Settings> =
    get("/v1/settings", Anyone, "The settings of the cluster").scope(Scope::Unlimited);
pub const CHANGE_SETTINGS: Call<Settings, Settings> =
    patch("/v1/settings", ADMINISTRATOR, "Change the settings of the cluster");
pub const ADD_SERVER: Call<AddServer, ServerAdded> =
    post("/v1/servers", ADMINISTRATOR, "Add a config server");
pub const REMOVE_SERVER: Call<(), ClusterStatus> =
    delete("/v1/servers/{id}", ADMINISTRATOR, "Remove a config server");
pub const INVITES: Call<(), Vec<InviteStatus>> = get("/v1/invites", Anyone, "Open invitations");
pub const INVITE: Call<CreateInvite, Invited> =
    post("/v1/invites", ADMINISTRATOR, "Make a token with which hosts may join")
        .retry(Retry::Idempotent);
pub const WITHDRAW_INVITE: Call<(), Vec<InviteStatus>> =
    delete("/v1/invites/{id}", ADMINISTRATOR, "Withdraw a token");
pub const JOIN: Call<JoinRequest, JoinAnswer> =
    post("/v1/join", Newcomer, "Become part of the cluster, with a token").retry(Retry::Always);
pub const TRUST: Call<(), TrustStatus> =
    get("/v1/trust", Anyone, "Certificates, and when they expire");
pub const ROTATE_TRUST: Call<(), TrustStatus> = post(
    "/v1/trust/rotate",
    ADMINISTRATOR,
    "Replace the authority of the cluster, and all certificates",
);
pub const CLIENT_CA: Call<(), ClientCa> =
    get("/v1/trust/clients", Anyone, "The CA that clients of instances need for TLS")
        .scope(Scope::Unlimited);
pub const ROTATE_CLIENT_CA: Call<RotateClientCa, ClientCa> =
    post("/v1/trust/clients", ADMINISTRATOR, "Replace the CA for clients, in two steps")
        .retry(Retry::Idempotent);
pub const CONFIG_BACKUP: Call<(), String> = post("/v1/backup", ADMINISTRATOR, "The state of the config servers, as the text of a file. It holds secrets, including the authority's key").retry(Retry::Always);
