//! Routes that only agents and config servers use.

use http::Method;
use trust::Issued;

use super::declaration::{Call, Retry, Untyped, from_agent, from_server};
use crate::{
    CertificateRequest, HostOrders, HostReport, InstanceCertificate, InstanceCertificateRequest,
    JoiningHost, LogAnswer, MetricsReport, Renewal, Renewed, TopKeysAnswer, TransferReport,
};

pub const SYNC: Call<HostReport, HostOrders> =
    from_agent("/v1/hosts/{host}/sync", "Report in, orders out");
pub const RENEW: Call<Renewal, Renewed> =
    from_agent("/v1/hosts/{host}/renewal", "An idle host renews its report and its leases");
pub const CLAIM_HOST: Call<JoiningHost, ()> = from_agent(
    "/v1/claims",
    "A machine with an empty directory takes the name of a new or lost host",
);
pub const HANDOVER: Call<(), ()> =
    from_agent("/v1/hosts/{host}/handover", "The host is about to stop: move its masters")
        .retry(Retry::Never);
pub const REPORT_TOP_KEYS: Call<TopKeysAnswer, ()> =
    from_agent("/v1/hosts/{host}/topkeys", "The hot or big keys of a node");
pub const REPORT_LOGS: Call<LogAnswer, ()> =
    from_agent("/v1/hosts/{host}/logs", "The parts of logs that the orders have asked for");
pub const REPORT_TRANSFER: Call<TransferReport, ()> =
    from_agent("/v1/hosts/{host}/transfer", "The worker's state of archives, backups and jobs");
pub const REPORT_METRICS: Call<MetricsReport, ()> =
    from_agent("/v1/hosts/{host}/metrics", "Metrics of the host's processes").local();
pub const CERTIFY: Call<CertificateRequest, Issued> =
    from_agent("/v1/hosts/{host}/certificates", "Sign a key of the host's agent, nodes or proxies");
pub const CERTIFY_INSTANCE: Call<InstanceCertificateRequest, InstanceCertificate> = from_agent(
    "/v1/hosts/{host}/instance-certificates",
    "Sign the key that an instance uses for its clients on this host",
);
pub const SERVER_REVISION: Untyped =
    from_server(&Method::GET, "/v1/raft/newest", "The newest revision, if this server leads");
pub const SERVER_CERTIFICATE: Untyped =
    from_server(&Method::GET, "/v1/raft/certificate", "The certificate of this server");
pub const SERVER_GATEWAY: Untyped =
    from_server(&Method::GET, "/v1/raft/gateway", "The port of this server's gateway for regions");
pub const SERVER_REGION: Untyped =
    from_server(&Method::POST, "/v1/raft/region", "A message of another region, for the leader");
pub const SERVER_SUPERSEDED: Untyped = from_server(
    &Method::POST,
    "/v1/raft/superseded",
    "New config servers have replaced this server",
);
pub const SERVER_MEMBER: Untyped =
    from_server(&Method::GET, "/v1/raft/member", "The id, group and features of this server");
pub const SERVER_RECORDS: Untyped = from_server(
    &Method::GET,
    "/v1/raft/records",
    "Events and audit entries that another server lacks",
);
pub const SERVER_AUDIT: Untyped = from_server(
    &Method::POST,
    "/v1/raft/audit",
    "An audit entry, from a server that does not lead",
);
pub const SERVER_METRICS: Untyped =
    from_server(&Method::POST, "/v1/raft/metrics", "Metrics of another config server");
pub const RAFT_MESSAGE: Untyped =
    from_server(&Method::POST, "/v1/raft/{message}", "A message of Raft");
