// Which page is at which address. Each is fetched when somebody goes there.
import { match } from "./core/router.js";
import { isLimited, may, mayForCluster, seesData } from "./core/session.js";

/**
 * @typedef {object} PageProps
 * @property {Record<string, string>} values of the address
 * @property {URLSearchParams} query
 *
 * @typedef {object} Page
 * @property {string} path
 * @property {string} title
 * @property {() => Promise<{ Page: View.Make<PageProps> }>} load
 * @property {string} [group] the entry of the menu that it belongs to
 * @property {string} [tab] of an instance
 * @property {string} [icon] of a page that is in the menu
 * @property {Audience} [only] who may open the page; without it, every user
 *
 * @typedef {{ who: string, includesUser: () => boolean }} Audience
 */

/** @type {Audience} */
const DATA = { who: "users who may see keys and values", includesUser: seesData };
/** @type {Audience} */
const CLUSTER = { who: "users who are not limited to some instances", includesUser: () => !isLimited() };
/** @type {Audience} */
const OPERATORS = { who: "operators and administrators", includesUser: () => may("operator") };
/** @type {Audience} */
const ADMINS = { who: "administrators of the whole cluster", includesUser: () => mayForCluster("administrator") };

/** @type {Page[]} */
export const PAGES = [
  { path: "/", title: "Instances", group: "instances", icon: "instances", load: () => import("./pages/overview.js") },
  { path: "/new", title: "New instance", group: "instances", only: ADMINS, load: () => import("./pages/create.js") },
  { path: "/deleted", title: "Recycle bin", group: "instances", load: () => import("./pages/deleted.js") },
  { path: "/instances/{name}", title: "Overview", tab: "Overview", load: () => import("./pages/instance.js") },
  { path: "/instances/{name}/connect", title: "Connect", tab: "Connect", load: () => import("./pages/connect.js") },
  { path: "/instances/{name}/charts", title: "Charts", tab: "Charts", load: () => import("./pages/charts.js") },
  {
    path: "/instances/{name}/data",
    title: "Data",
    tab: "Data",
    only: DATA,
    load: () => import("./pages/data.js"),
  },
  {
    path: "/instances/{name}/indexes",
    title: "Indexes",
    tab: "Indexes",
    only: DATA,
    load: () => import("./pages/indexes.js"),
  },
  {
    path: "/instances/{name}/commands",
    title: "Command line",
    tab: "Command line",
    only: DATA,
    load: () => import("./pages/commands.js"),
  },
  {
    path: "/instances/{name}/pubsub",
    title: "Pub/Sub",
    tab: "Pub/Sub",
    only: DATA,
    load: () => import("./pages/pubsub.js"),
  },
  {
    path: "/instances/{name}/usage",
    title: "Usage",
    tab: "Usage",
    only: DATA,
    load: () => import("./pages/usage.js"),
  },
  {
    path: "/instances/{name}/logs",
    title: "Logs",
    tab: "Logs",
    only: OPERATORS,
    load: () => import("./pages/logs.js"),
  },
  { path: "/instances/{name}/alarms", title: "Alarms", tab: "Alarms", load: () => import("./pages/alarms.js") },
  { path: "/instances/{name}/backups", title: "Backups", tab: "Backups", load: () => import("./pages/backups.js") },
  { path: "/instances/{name}/regions", title: "Regions", tab: "Regions", load: () => import("./pages/regions.js") },
  {
    path: "/instances/{name}/migration",
    title: "Migration",
    tab: "Migration",
    only: DATA,
    load: () => import("./pages/migration.js"),
  },
  { path: "/instances/{name}/access", title: "Access", tab: "Access", load: () => import("./pages/access.js") },
  {
    path: "/instances/{name}/settings",
    title: "Settings",
    tab: "Settings",
    load: () => import("./pages/instance-settings.js"),
  },
  { path: "/alarms", title: "Alarms", group: "alarms", icon: "alarm", load: () => import("./pages/alarms.js") },
  {
    path: "/operations",
    title: "Operations",
    group: "operations",
    icon: "refresh",
    load: () => import("./pages/operations.js"),
  },
  { path: "/events", title: "Events", group: "events", icon: "events", load: () => import("./pages/events.js") },
  {
    path: "/hosts",
    title: "Hosts",
    group: "hosts",
    icon: "host",
    only: CLUSTER,
    load: () => import("./pages/hosts.js"),
  },
  { path: "/hosts/{name}", title: "Host", group: "hosts", only: CLUSTER, load: () => import("./pages/host.js") },
  {
    path: "/upgrade",
    title: "Upgrade",
    group: "upgrade",
    icon: "upgrade",
    only: CLUSTER,
    load: () => import("./pages/upgrade.js"),
  },
  {
    path: "/people",
    title: "Users",
    group: "users",
    icon: "people",
    only: ADMINS,
    load: () => import("./pages/people.js"),
  },
  {
    path: "/audit",
    title: "Audit log",
    group: "audit",
    icon: "audit",
    only: OPERATORS,
    load: () => import("./pages/audit.js"),
  },
  {
    path: "/settings",
    title: "Settings",
    group: "settings",
    icon: "settings",
    only: ADMINS,
    load: () => import("./pages/settings.js"),
  },
  { path: "/account", title: "Your account", group: "", load: () => import("./pages/account.js") },
  { path: "/cli-login", title: "Sign in on the command line", group: "", load: () => import("./pages/cli_login.js") },
];

/** @param {Page} page */
export const mayOpen = (page) => page.only?.includesUser() ?? true;

/** @param {string} path */
export function pageAt(path) {
  for (const page of PAGES) {
    const values = match(page.path, path);
    if (values) return { page, values };
  }
  return null;
}
