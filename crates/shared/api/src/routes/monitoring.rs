//! Routes for health checks, metrics, events and the audit log.

use super::declaration::Rule::Anyone;
use super::declaration::{Call, OPERATOR, Scope, Untyped, get};
use super::query;
use crate::{AuditEntry, Event, Health, LatestMetrics, Live, MetricName, MetricsAnswer};

pub const HEALTH: Call<(), Health> =
    get("/v1/health", Anyone, "Are clients served, and is attention needed?")
        .local()
        .always_open()
        .scope(Scope::Unlimited);
pub const INSTANCE_HEALTH: Call<(), Health> = get(
    "/v1/health/{name}",
    Anyone,
    "Are clients of this instance served, and is attention needed?",
)
.local()
.always_open();
pub const LIVE: Call<(), Live> =
    get("/v1/live", Anyone, "Does the process of this config server work? Always 200")
        .local()
        .always_open()
        .scope(Scope::Unlimited);
pub const EVENTS: Call<(), Vec<Event>> =
    get("/v1/events", Anyone, "What happened in the last 90 days, oldest first")
        .query(&[
            query::AFTER,
            query::BEFORE,
            query::FROM_MS,
            query::TO_MS,
            query::INSTANCE,
            query::LIMIT,
        ])
        .local()
        .scope(Scope::Lists(&[("", "instance")]));
pub const AUDIT: Call<(), Vec<AuditEntry>> = get(
    "/v1/audit",
    OPERATOR,
    "Who changed what, newest first. Operators see what they did themselves",
)
.query(&[
    query::WHO,
    query::INSTANCE,
    query::FROM_MS,
    query::TO_MS,
    query::AFTER,
    query::BEFORE,
    query::LIMIT,
    query::FORMAT,
])
.local()
.scope(Scope::Unlimited);
pub const METRICS: Call<(), MetricsAnswer> =
    get("/v1/metrics", Anyone, "Metrics over time, for charts")
        .query(&[query::SUBJECTS, query::NAMES, query::FROM_MS, query::TO_MS, query::POINTS])
        .local()
        .scope(Scope::RequestedMetrics);
pub const LATEST_METRICS: Call<(), LatestMetrics> =
    get("/v1/metrics/latest", Anyone, "The newest value of every metric")
        .query(&[query::SUBJECTS_OF, query::NAMES])
        .local()
        .scope(Scope::FilteredMetrics);
pub const METRIC_NAMES: Call<(), Vec<MetricName>> =
    get("/v1/metrics/names", Anyone, "Which metrics exist").local().scope(Scope::Unlimited);
pub const PROMETHEUS: Untyped = get(
    "/metrics",
    Anyone,
    "Metrics for Prometheus: the leader serves all, other servers their own",
)
.query(&[query::ALL])
.local();
