//! Routes for zones.

use super::declaration::Rule::Anyone;
use super::declaration::{ADMINISTRATOR, Call, get, post};
use crate::{SwitchZones, ZonePlan, ZoneStatus};

pub const ZONES: Call<(), Vec<ZoneStatus>> =
    get("/v1/zones", Anyone, "The zones, and the consequence of losing each");
pub const ZONE_FAILOVER: Call<SwitchZones, ZonePlan> = post(
    "/v1/zones/{zone}/failover",
    ADMINISTRATOR,
    "Move masters to this standby zone, and keep them there until a failback",
);
pub const ZONE_FAILBACK: Call<SwitchZones, ZonePlan> =
    post("/v1/zones/failback", ADMINISTRATOR, "Move all masters back to their home zones");
