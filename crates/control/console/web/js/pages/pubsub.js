// Pub/Sub: subscribe to channels and patterns, watch the messages, and publish.
import * as data from "../api/data.js";
import { fromQuoted, fromText, label, length, quoted } from "../core/bytes.js";
import * as format from "../core/format.js";
import { may, obstacle } from "../core/session.js";
import { ROWS_MAX, Subscription } from "../core/subscription.js";
import { h, part } from "../core/view.js";
import { badge, button, fault, section } from "../parts/basics.js";
import { showBytes } from "../parts/bytes-view.js";
import { Form } from "../parts/form.js";
import { table } from "../parts/table.js";
import { toast } from "../parts/toast.js";

/** Characters of a message in its row. A click shows more. */
const PREVIEW_LENGTH = 300;

/** @typedef {import("../parts/form.js").Values} Values */
/** @typedef {import("../parts/form.js").Field} Field */

/** @param {string | boolean} text */
const namesOf = (text) => String(text).split(/\s+/).filter(Boolean).map(fromQuoted);

/** @type {Field[]} */
const SUBSCRIBE = [
  { name: "channels", label: "Channels", optional: true, mono: true, placeholder: "orders alerts" },
  {
    name: "patterns",
    label: "Patterns",
    optional: true,
    mono: true,
    placeholder: "news.*",
    hint: "Separate names by spaces. With both fields empty, you get all channels.",
  },
];
/** @type {Field[]} */
const PUBLISH = [
  { name: "channel", label: "Channel", mono: true },
  { name: "message", label: "Message", optional: true, mono: true, hint: "Your applications receive it too." },
];

/** @type {View.Make<import("../pages.js").PageProps>} */
export const Page = (self, { values: { name } }) => {
  const subscription = new Subscription(name, self.refresh);
  const stop = () => subscription.stop();
  addEventListener("pagehide", stop);
  self.end(() => {
    removeEventListener("pagehide", stop);
    subscription.close();
  });
  const subscribe = (/** @type {Values} */ values) => {
    const [channels, patterns] = [namesOf(values.channels), namesOf(values.patterns)];
    const isAll = channels.length + patterns.length === 0;
    return subscription.start({ channels, patterns: isAll ? [fromText("*")] : patterns });
  };
  const publish = async (/** @type {Values} */ { channel, message }) => {
    const words = [fromText("PUBLISH"), fromQuoted(String(channel)), fromText(String(message))];
    const { reply } = await data.command(name, { words });
    if (typeof reply === "object" && "error" in reply) throw new Error(reply.error);
    toast("Published");
  };
  return () =>
    h(
      "div",
      { class: "page" },
      h(
        "div",
        { class: "columns" },
        section("Subscribe", part(Form, { fields: SUBSCRIBE, submit: "Subscribe", run: subscribe })),
        section(
          "Publish",
          may("operator")
            ? part(Form, { fields: PUBLISH, submit: "Publish", run: publish })
            : h("p", { class: "muted" }, obstacle("operator")),
        ),
      ),
      subscription.error ? fault(subscription.error) : null,
      messages(subscription),
    );
};

/** @param {Subscription} subscription */
function stateOf({ active, isConnected }) {
  if (!active) return badge("idle", "Not subscribed");
  const { channels = [], patterns = [] } = active.names;
  const names = [...channels, ...patterns].map(label).join(", ");
  return isConnected ? badge("well", `Subscribed to ${names}`) : badge("look", "Interrupted: connecting again");
}

/** @param {Subscription} subscription */
function messages(subscription) {
  const { rows, received, active } = subscription;
  const content = table({
    label: "Messages",
    rows,
    key: (row) => row.id,
    text: ({ message, missing }) => (message ? `${quoted(message.channel)} ${quoted(message.payload)}` : `${missing}`),
    find: "Find a message",
    empty: active ? "No message has arrived yet." : "Subscribe to see messages.",
    columns: [
      { title: "Time", show: (row) => h("time", { title: format.time(row.at_ms) }, format.clock(row.at_ms)) },
      { title: "Channel", show: ({ message }) => (message ? channelOf(message) : null) },
      {
        title: "Message",
        class: "wide message",
        show: ({ message, missing }) => (message ? payloadOf(message) : badge("look", missing)),
      },
    ],
  });
  const kept = received > ROWS_MAX ? `, the newest ${format.count(ROWS_MAX)} are kept` : "";
  return section("Messages", content, {
    flush: true,
    key: "messages",
    about: h("span", { class: "subscribed" }, stateOf(subscription), `${format.count(received)} received${kept}`),
    actions: [
      rows.length > 0 ? button("Clear", () => subscription.clear(), { small: true }) : null,
      active ? button("Unsubscribe", () => subscription.stop(), { small: true }) : null,
    ],
  });
}

/** @param {Api.ChannelMessage} message */
const channelOf = ({ channel, pattern }) =>
  h("span", { class: "clip mono", title: label(channel) + (pattern ? `, by ${label(pattern)}` : "") }, label(channel));

/** @param {Api.ChannelMessage} message */
function payloadOf({ payload, payload_bytes }) {
  const text = label(payload);
  const isCut = length(payload) < payload_bytes;
  const title = isCut ? `The first ${format.bytes(length(payload))} of ${format.bytes(payload_bytes)}` : "Message";
  const props = { type: "button", class: "link mono", onclick: () => showBytes(title, payload) };
  if (text.length <= PREVIEW_LENGTH) return h("button", props, text);
  const size = h("span", { class: "muted" }, `… ${format.bytes(payload_bytes)}`);
  return h("button", props, text.slice(0, PREVIEW_LENGTH), size);
}
