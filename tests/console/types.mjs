// Generates the types of the REST API from the OpenAPI document of the program POLLUX_BIN. Nothing generated is committed.

import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";

import { startCluster } from "./cluster.mjs";

const TOOLS = new URL("../../target/console-tools/", import.meta.url);
const { default: openapiTS, astToString } = createRequire(new URL("package.json", TOOLS))("openapi-typescript");

async function fetchDocument() {
  const cluster = await startCluster();
  try {
    return await (await fetch(`${cluster.url}/v1/openapi.json`)).json();
  } finally {
    await cluster.stop();
  }
}

/** Adds the names of all schemas that `part` of the document refers to, directly or not. */
function addReferences(schemas, part, names) {
  for (const [, name] of JSON.stringify(part).matchAll(/#\/components\/schemas\/(\w+)/g)) {
    if (!names.has(name)) addReferences(schemas, schemas[name], names.add(name));
  }
  return names;
}

/** A request may omit a field that has a default, but a response always has the field. */
function requireDefaults({ paths, components: { schemas } }) {
  const bodies = Object.values(paths).flatMap((path) => Object.values(path).map((operation) => operation.requestBody));
  const inRequests = addReferences(schemas, bodies, new Set());
  for (const [name, schema] of Object.entries(schemas)) {
    if (inRequests.has(name)) continue;
    const defaults = Object.entries(schema.properties ?? {}).filter(([, field]) => field.default !== undefined);
    if (defaults.length > 0) schema.required = [...(schema.required ?? []), ...defaults.map(([field]) => field)];
  }
}

const document = await fetchDocument();
requireDefaults(document);
const aliases = Object.keys(document.components.schemas).map((name) => {
  return `type ${name} = components["schemas"]["${name}"];`;
});
const types = astToString(await openapiTS(document, { defaultNonNullable: false }));
const namespace = ["declare global { namespace Api {", "type Paths = paths;", ...aliases, "} }", ""].join("\n");
writeFileSync(new URL("api.d.ts", TOOLS), types + namespace);
