// The zones of the cluster, and the failover and failback of their masters.
import * as instances from "../api/instances.js";
import * as feeds from "../core/feeds.js";
import * as format from "../core/format.js";
import { may } from "../core/session.js";
import { h } from "../core/view.js";
import { badge, button, note } from "./basics.js";
import { act, ask } from "./form.js";
import { table } from "./table.js";

/** @type {Record<Api.ZoneMove["way"], string>} */
const WAYS = {
  stays: "is master already",
  switchover: "switchover, nothing is lost",
  failover: "failover to an in-sync replica",
  forced: "forced: no replica is in sync",
  "no-copy": "waits for a complete copy",
};

/** @param {Api.ZoneStatus[]} rows */
export const zoneTable = (rows) =>
  table({
    label: "Zones",
    rows,
    key: (zone) => zone.name,
    columns: [
      { title: "Zone", name: true, show: (zone) => zone.name },
      { title: "State", show: zoneBadge },
      { title: "Votes", number: true, show: (zone) => String(zone.voters) },
      { title: "Masters", number: true, show: (zone) => String(zone.masters) },
      { title: "Replicas", number: true, show: (zone) => String(zone.replicas) },
      { title: "If it is lost", class: "wide", show: ifLost },
      { title: "", class: "buttons", show: (zone) => (may("administrator") ? zoneButton(zone) : null) },
    ],
  });

/** @param {Api.ZoneStatus} zone */
function zoneBadge({ hosts, silent_hosts, is_failed_over }) {
  if (silent_hosts.length === hosts.length) return badge("down", "silent");
  if (is_failed_over) return badge("look", "failed over");
  return silent_hosts.length > 0 ? badge("look", `${silent_hosts.length} silent`) : badge("well", "alive");
}

/** @param {Api.ZoneStatus} zone */
function ifLost({ is_majority_elsewhere, is_server_elsewhere, only_copy_of }) {
  const copies = only_copy_of.length > 0 ? ` No in-sync copy of ${only_copy_of.join(", ")} is left.` : "";
  if (is_majority_elsewhere) return `The other zones go on.${copies}`;
  if (is_server_elsewhere) return `An operator must take over in another zone.${copies}`;
  return `No config server is left: add one in another zone.${copies}`;
}

/** @param {Api.ZoneStatus} zone */
function zoneButton({ name, is_failed_over }) {
  const look = /** @type {const} */ ({ small: true, kind: "quiet" });
  if (is_failed_over) return button("Fail back…", () => confirmSwitch("Fail back", instances.failBackZones), look);
  if (!feeds.status.value?.instances.some((instance) => instance.standby_zone === name)) return null;
  const send = (/** @type {Api.SwitchZones} */ request) => instances.failOverZone(name, request);
  return button("Move masters here…", () => confirmSwitch(`Fail over to zone ${name}`, send), look);
}

/**
 * Shows the plan, and begins the operation when the user agrees.
 * @param {string} title
 * @param {(request: Api.SwitchZones) => Promise<Api.ZonePlan>} send
 */
const confirmSwitch = (title, send) =>
  void act(async () => {
    const { moves } = await send({ dry_run: true });
    const loses = moves.some((move) => move.way === "forced");
    ask(title, {
      fields: [],
      about: () => [moveTable(moves), loses ? note("down", h("p", null, "The missing writes will be lost.")) : null],
      submit: title,
      danger: loses,
      run: async () => void (await send({ accept_data_loss: loses })),
    });
  });

/** @param {Api.ZoneMove[]} rows */
const moveTable = (rows) =>
  table({
    label: "Masters that move",
    rows,
    key: (move) => move.shard,
    columns: [
      { title: "Shard", name: true, show: (move) => `${move.shard} of ${move.instance}` },
      { title: "To zone", show: (move) => move.zone },
      {
        title: "How",
        class: "wide",
        show: (move) =>
          WAYS[move.way] +
          (move.way === "forced" ? `, lacks any write of the last ${format.count(move.lag_ms)} ms` : ""),
      },
    ],
  });

/** Reads `home, standby`. An empty text gives no zones. */
export const parseZones = (/** @type {string} */ text) => text.split(/[\s,]+/).filter(Boolean);

/** @type {import("./form.js").Field} */
export const ZONES_FIELD = {
  name: "zones",
  label: "Zones",
  optional: true,
  mono: true,
  placeholder: "a, b",
  hint: "Masters move to the first zone when they can. A second zone gets a full copy. Empty: any zone.",
};
