// What the status of a migration means for the instance.
import * as format from "./format.js";

/**
 * How far the following side lags, in ms. `null`: no process reports, or the first copy is incomplete.
 * @param {Api.MigrationStatus} migration
 */
export const lagOf = ({ stage, progress }) =>
  progress && stage !== "copying" ? Math.max(progress.lag_ms, progress.problem?.lasted_ms ?? 0) : null;

/**
 * A few words for an instance that follows another server or leads it. Empty: the instance does neither.
 * @param {Api.InstanceStatus} instance
 */
export function roleOf({ migration, source }) {
  if (!migration) return source ? "read-only: follows a server" : "";
  const lag = lagOf(migration);
  const state = migration.paused ? "paused" : lag === null ? "lag unknown" : `lag ${format.duration(lag)}`;
  if (migration.stage === "cut-over") return `cut over: the source follows, ${state}`;
  const { dbs = [], keys = [], exclude = [] } = migration.options.filter ?? {};
  const access = dbs.length + keys.length + exclude.length > 0 ? "partly read-only" : "read-only";
  return `${access}: migration, ${{ copying: "first copy", following: state, switching: "switching" }[migration.stage]}`;
}
