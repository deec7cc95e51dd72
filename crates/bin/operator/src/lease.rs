//! Elects the operator that changes instances, by a Lease of Kubernetes. EndpointSlices and drains cannot wait for an
//! election, so all operators handle these.
//!
//! No clocks are compared: a Lease has ended when this process has seen the same version of it for long enough.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::{Resource as _, ResourceExt as _};
use tokio::time::{Instant, sleep, timeout_at};

use crate::context::{Context, Error};

const RENEW_EVERY: Duration = Duration::from_secs(2);
/// The holder stops its work when it could not renew the Lease for this long.
const HOLD: Duration = Duration::from_secs(10);
const TAKE_OVER_AFTER: Duration = Duration::from_secs(15);

/// Runs `work` whenever this process holds the Lease. `identity` is unique among the operators.
pub(crate) async fn lead(context: &Context, identity: String, work: impl AsyncFn()) {
    let mut candidate = Candidate { context, identity, seen: (None, Instant::now()) };
    loop {
        let mut since = candidate.acquire().await;
        tracing::info!("this operator leads");
        let hold = async {
            while let Ok(renewed) = timeout_at(since + HOLD, candidate.acquire()).await {
                since = renewed;
                sleep(RENEW_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            () = hold => tracing::warn!("this operator no longer leads"),
            () = work() => return,
        }
    }
}

struct Candidate<'a> {
    context: &'a Context,
    identity: String,
    /// The newest version of the Lease, and when this process saw that version first.
    seen: (Option<String>, Instant),
}

impl Candidate<'_> {
    /// Returns the time from which the Lease counts.
    async fn acquire(&mut self) -> Instant {
        loop {
            let begun = Instant::now();
            match self.try_acquire().await {
                Ok(true) => return begun,
                Ok(false) => {}
                Err(error) => tracing::warn!(%error, "the Lease is not acquired"),
            }
            sleep(RENEW_EVERY).await;
        }
    }

    async fn try_acquire(&mut self) -> Result<bool, Error> {
        let name = format!("{}-operator", self.context.stateful_set);
        let mut lease: Lease = self.context.get(&name).await?.unwrap_or_default();
        if lease.uid().is_none() {
            lease.owner_references_mut().extend(self.context.hosts().await?.owner_ref(&()));
        }
        if lease.resource_version() != self.seen.0 {
            self.seen = (lease.resource_version(), Instant::now());
        }
        let holder = lease.spec.and_then(|spec| spec.holder_identity);
        if holder.is_some_and(|it| it != self.identity) && self.seen.1.elapsed() < TAKE_OVER_AFTER {
            return Ok(false);
        }
        let (holder_identity, renew_time) =
            (Some(self.identity.clone()), Some(MicroTime(Timestamp::now())));
        lease.spec = Some(LeaseSpec { holder_identity, renew_time, ..LeaseSpec::default() });
        self.context.save(&name, lease).await?;
        Ok(true)
    }
}
