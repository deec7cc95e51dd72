// The open upgrade, the program of each config server and agent, and the maintenance window.
import * as actions from "../actions/upgrade.js";
import * as instances from "../api/instances.js";
import * as upgrade from "../api/upgrade.js";
import { sentence } from "../core/api.js";
import * as format from "../core/format.js";
import { feed } from "../core/live.js";
import { mayForCluster } from "../core/session.js";
import { h } from "../core/view.js";
import { badge, button, facts, prose, section, shown, when } from "../parts/basics.js";
import { act } from "../parts/form.js";
import { REFRESH_MS, operationTable } from "../parts/operations.js";
import { table } from "../parts/table.js";

/** @type {Record<Api.UpgradeStage, [mark: string, text: string]>} */
const STAGES = {
  forward: ["busy", "The processes are changing to the new program"],
  trial: ["look", "On trial: the new program runs, and its new features are off"],
  back: ["busy", "The processes are going back to their previous program"],
};
/** @type {Record<Api.ProgramState, [mark: string, text: string]>} */
const STATES = {
  idle: ["well", "running"],
  preparing: ["busy", "fetching"],
  ready: ["busy", "waiting"],
  new: ["well", "upgraded"],
  previous: ["well", "gone back"],
  failed: ["down", "failed"],
};
const HOW_TO_BEGIN =
  "Install the new package on all hosts, and this page offers it. Or run `pollux upgrade --to PACKAGE` on one host. On Kubernetes, change the image.";

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self) => {
  const status = feed(self, upgrade.status, REFRESH_MS);
  const operations = feed(self, (signal) => instances.operations("", signal), REFRESH_MS);
  const changed = () => void Promise.all([status.now(), operations.now()]);
  /** @param {Api.UpgradeStatus} found */
  const content = (found) => {
    const upgrades = (operations.value ?? []).filter((operation) => operation.kind === "upgrade");
    return [
      stageSection(found, changed),
      upgrades.length > 0
        ? section("Progress and history", operationTable(upgrades, { withInstance: false, changed }), {
            flush: true,
            key: "history",
          })
        : null,
      section("Config servers and agents", serviceTable(found.services), { flush: true, key: "services" }),
      windowSection(found.window, changed),
    ];
  };
  return () =>
    h("div", { class: "page" }, h("div", { class: "title" }, h("h1", null, "Upgrade")), shown(status, content));
};

/** @param {string} sha256 */
const digits = (sha256) => h("span", { class: "mono", title: sha256 }, sha256.slice(0, 12));

/**
 * @param {Api.UpgradeStatus} status
 * @param {() => void} changed
 */
function stageSection({ stage, sha256, summary, finish_ms, waiting }, changed) {
  const buttons = [
    stage && stage !== "back" ? button("Go back…", () => actions.back(changed)) : null,
    stage === "trial" ? button("Finish…", () => actions.finish(changed), { kind: "primary" }) : null,
    !stage && waiting
      ? button(`Upgrade to ${waiting.version}…`, () => actions.begin(waiting, changed), { kind: "primary" })
      : null,
  ];
  const rows = facts([
    ["Stage", stage ? badge(...STAGES[stage]) : badge("idle", "No upgrade is open")],
    sha256 && ["New program", digits(sha256)],
    finish_ms ? ["Finishes by itself", when(finish_ms)] : null,
    !stage && ["Next version", prose(summary ? sentence(summary) : HOW_TO_BEGIN)],
  ]);
  return section("Cluster", rows, { key: "stage", actions: mayForCluster("administrator") ? buttons : null });
}

/** @param {Api.ServiceStatus[]} rows */
function serviceTable(rows) {
  /** @type {import("../parts/table.js").Column<Api.ServiceStatus>[]} */
  const columns = [
    { title: "Process", name: true, show: ({ name }) => name },
    {
      title: "State",
      show: ({ report }) => (report ? badge(...STATES[report.state ?? "idle"]) : badge("down", "does not report")),
    },
    { title: "Version", show: ({ report }) => report?.version ?? "–" },
    { title: "Program", show: ({ report }) => (report?.running ? digits(report.running) : report ? "installed" : "–") },
    { title: "Notes", class: "wide", show: ({ report }) => (report ? notes(report) : "") },
  ];
  return table({ label: "Programs of the processes", rows, columns, key: ({ name }) => name });
}

/** @param {Api.ProgramReport} report */
const notes = ({ details, outdated = [], waiting, installed_only }) =>
  [
    details,
    outdated.length > 0 && `still to restart: ${outdated.join(", ")}`,
    waiting && `${waiting.version} is installed`,
    installed_only && "accepts only installed programs",
  ]
    .filter(Boolean)
    .join("; ");

/**
 * @param {Api.UpgradeStatus["window"]} times
 * @param {() => void} changed
 */
function windowSection(times, changed) {
  const remove = () => void act(() => upgrade.removeWindow().then(changed), "The maintenance window is removed.");
  const buttons = [
    times ? button("Remove", remove, { kind: "quiet" }) : null,
    button("Change…", () => actions.setWindow(times, changed)),
  ];
  const rows = facts([
    ["Opens", times ? [h("code", null, times.schedule), " (UTC)"] : "never"],
    times && ["Length", format.duration(times.seconds * 1000)],
  ]);
  const about = "In the window, the cluster rolls out a version that is installed on all hosts.";
  return section("Maintenance window", rows, {
    key: "window",
    about,
    actions: mayForCluster("administrator") ? buttons : null,
  });
}
