//! SENTINEL FAILOVER: asks the leader for a switchover through the REST API.

use std::time::Duration;

use api::{ApiError, ErrorCode};
use reqwest::Method;
use wire::resp::reply::ErrorReply;

use super::Sentinel;
use super::session::Session;
use crate::view::Master;

/// Within this time the leader finishes or aborts a switchover, and responds.
const PATIENCE: Duration = Duration::from_secs(20);

const NOT_FROM_AFAR: ErrorReply = ErrorReply::new(
    "NOPERM SENTINEL FAILOVER from another host needs a password: set one with `pollux up --sentinel-password`, or use \
     `pollux instance failover`",
);

/// Returns when another node is master.
pub(super) async fn start(
    session: &Session,
    sentinel: &Sentinel,
    master: &Master,
) -> Result<(), ErrorReply> {
    if sentinel.options.password.is_none() && !session.peer.ip().to_canonical().is_loopback() {
        return Err(NOT_FROM_AFAR);
    }
    if master.is_moving {
        return Err(ErrorReply::new("INPROG Failover already in progress"));
    }
    let Some(leader) = sentinel.server.leader_address() else {
        return Err(ErrorReply::new("ERR the config servers have no leader at present; ask again"));
    };
    let path = api::routes::FAILOVER.route.path.replace("{name}", &master.name);
    let request = sentinel.server.request(Method::POST, &leader, &path).timeout(PATIENCE);
    let answer = request.send().await.map_err(|error| {
        tracing::warn!(%leader, %error, "SENTINEL FAILOVER could not be passed on");
        ErrorReply::new("ERR the leader of the config servers does not answer; ask again")
    })?;
    if answer.status().is_success() {
        return Ok(());
    }
    Err(match answer.json::<ApiError>().await {
        Ok(error) if error.code == ErrorCode::NotEligible => {
            format!("NOGOODSLAVE No suitable replica to promote: {}", error.message).into()
        }
        Ok(error) if error.code == ErrorCode::Conflict => {
            format!("INPROG Failover already in progress: {}", error.message).into()
        }
        Ok(error) => format!("ERR {}", error.message).into(),
        Err(_) => ErrorReply::new("ERR the leader of the config servers gave no reason"),
    })
}
