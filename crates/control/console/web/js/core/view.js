// Describes what a page shows, and brings the document to it with few changes: focus, selection and scroll positions stay.
//
//   h("p", { class: "muted" }, "12 keys")      an element
//   part(Table, { rows }, "keys")              a component: Table(self, props) runs once and returns (props) => item
//
// Text becomes text nodes and nothing else, so names and values that somebody has stored can never become markup.

const SVG = "http://www.w3.org/2000/svg";
/** Tags that begin SVG. */
const SVG_ROOT = "svg";
/** What a link may begin with. */
const LINKS = ["/", "#", "https://", "http://"];
/** Set as properties of the element: the attribute is only where it began. */
const PROPERTIES = new Set(["value", "checked", "indeterminate", "selected"]);

/**
 * @param {string} tag
 * @param {View.Props | null} [props]
 * @param {...View.Child} children
 * @returns {View.Item}
 */
export function h(tag, props, ...children) {
  return { kind: "tag", tag, props: props ?? {}, key: props?.key, children: items(children) };
}

/**
 * @template P
 * @param {View.Make<P>} make
 * @param {P} props
 * @param {View.Key} [key]
 * @returns {View.Item}
 */
export function part(make, props, key) {
  return { kind: "component", make, props, key };
}

/**
 * What is missing leaves an empty text: so the others keep their places, and their elements.
 * @param {View.Child[]} children
 * @returns {View.Item[]}
 */
function items(children) {
  return children.flatMap((child) => (Array.isArray(child) ? items(child) : [item(child)]));
}

/**
 * @param {Exclude<View.Child, View.Child[]>} child
 * @returns {View.Item}
 */
function item(child) {
  if (typeof child === "object" && child !== null) return child;
  const text = child === false || child === null || child === undefined ? "" : String(child);
  return { kind: "text", text };
}

/**
 * Shows `child` in `place`, in which nothing else may be changed.
 * @param {Element} place
 * @param {View.Child} child
 */
export function mount(place, child) {
  const shown = item(Array.isArray(child) ? h("div", null, child) : child);
  place.replaceChildren(create(shown, false, 0));
}

/**
 * @param {View.Item} item
 * @returns {ChildNode}
 */
function nodeOf(item) {
  if (item.kind === "component") return nodeOf(/** @type {View.Live} */ (item.live).item);
  return /** @type {ChildNode} */ (item.node);
}

/**
 * @param {View.Item} item
 * @param {boolean} inSvg
 * @param {number} depth
 * @returns {ChildNode}
 */
function create(item, inSvg, depth) {
  if (item.kind === "text") return (item.node = document.createTextNode(item.text));
  if (item.kind === "component") return begin(item, inSvg, depth);
  const isSvg = inSvg || item.tag === SVG_ROOT;
  const element = isSvg ? document.createElementNS(SVG, item.tag) : document.createElement(item.tag);
  item.node = element;
  // The options of a list come before the value that chooses one of them.
  element.append(...item.children.map((child) => create(child, isSvg, depth)));
  for (const [name, value] of Object.entries(item.props)) set(element, name, value, undefined);
  item.props.ref?.(element);
  return element;
}

/**
 * @param {View.Component} item
 * @param {boolean} inSvg
 * @param {number} depth
 */
function begin(item, inSvg, depth) {
  /** @type {View.Live} */
  const live = {
    render: () => null,
    item: { kind: "text", text: "" },
    props: item.props,
    depth: depth + 1,
    inSvg,
    isOver: false,
    round,
    ends: [],
    looks: [],
  };
  item.live = live;
  const self = {
    refresh: () => refresh(live),
    end: (/** @type {() => void} */ done) => void live.ends.push(done),
    drawn: (/** @type {() => void} */ look) => void live.looks.push(look),
  };
  try {
    live.render = item.make(self, item.props);
  } catch (error) {
    live.render = () => {
      throw error;
    };
  }
  live.item = draw(live);
  const node = create(live.item, inSvg, live.depth);
  if (live.looks.length > 0) queueMicrotask(() => look(live));
  return node;
}

/**
 * A fault in one component must not take the page away.
 * @param {View.Live} live
 * @returns {View.Item}
 */
function draw(live) {
  try {
    const child = live.render(live.props);
    return item(Array.isArray(child) ? h("div", { class: "stack" }, child) : child);
  } catch (error) {
    console.error(error);
    const what = error instanceof Error ? error.message : String(error);
    return h("p", { class: "fault", role: "alert" }, `This part cannot be shown: ${what}`);
  }
}

/** @param {View.Live} live */
function look(live) {
  if (!live.isOver) live.looks.forEach((look) => look());
}

/** @type {Set<View.Live>} */
const waiting = new Set();
/** Counts the times that something was drawn again. */
let round = 0;

/** @param {View.Live} live */
function refresh(live) {
  if (live.isOver) return;
  if (waiting.size === 0) queueMicrotask(redraw);
  waiting.add(live);
}

/** The outer ones first: they may redraw the inner ones. */
function redraw() {
  const all = [...waiting].sort((a, b) => a.depth - b.depth);
  waiting.clear();
  round += 1;
  for (const live of all) if (!live.isOver && live.round !== round) update(live);
}

/** @param {View.Live} live */
function update(live) {
  live.round = round;
  const next = draw(live);
  const before = live.item;
  live.item = patch(before, next, live.inSvg, live.depth);
  look(live);
}

/**
 * @param {View.Item} a
 * @param {View.Item} b
 */
function isSame(a, b) {
  if (a.kind !== b.kind || a.key !== b.key) return false;
  if (a.kind === "tag" && b.kind === "tag") return a.tag === b.tag;
  return a.kind !== "component" || a.make === /** @type {View.Component} */ (b).make;
}

/**
 * Brings what is shown from `before` to `next`, and returns `next`.
 * @param {View.Item} before
 * @param {View.Item} next
 * @param {boolean} inSvg
 * @param {number} depth
 * @returns {View.Item}
 */
function patch(before, next, inSvg, depth) {
  if (before === next) return next;
  if (!isSame(before, next)) {
    const old = nodeOf(before);
    old.replaceWith(create(next, inSvg, depth));
    end(before);
    return next;
  }
  if (before.kind === "text" && next.kind === "text") {
    next.node = before.node;
    if (next.node && before.text !== next.text) next.node.data = next.text;
  } else if (before.kind === "component" && next.kind === "component" && before.live) {
    next.live = before.live;
    next.live.props = next.props;
    waiting.delete(next.live);
    update(next.live);
  } else if (before.kind === "tag" && next.kind === "tag" && before.node) {
    const element = (next.node = before.node);
    const isSvg = inSvg || next.tag === SVG_ROOT;
    patchChildren(element, before.children, next.children, isSvg, depth);
    for (const name of Object.keys(before.props)) {
      if (!(name in next.props)) set(element, name, undefined, before.props[name]);
    }
    for (const [name, value] of Object.entries(next.props)) set(element, name, value, before.props[name]);
  }
  return next;
}

/**
 * @param {Element} element
 * @param {View.Item[]} before
 * @param {View.Item[]} next
 * @param {boolean} inSvg
 * @param {number} depth
 */
function patchChildren(element, before, next, inSvg, depth) {
  const matches = match(before, next);
  const kept = new Set(matches);
  // First what goes, so that what stays is not moved: an element that moves loses the focus.
  for (const item of before) {
    if (kept.has(item)) continue;
    nodeOf(item).remove();
    end(item);
  }
  /** @type {ChildNode | null} */
  let place = element.firstChild;
  next.forEach((item, at) => {
    const old = matches[at];
    const isInPlace = old !== undefined && nodeOf(old) === place;
    if (old) patch(old, item, inSvg, depth);
    const node = old ? nodeOf(item) : create(item, inSvg, depth);
    if (isInPlace) place = node.nextSibling;
    else element.insertBefore(node, place);
  });
}

/**
 * Which of the items that are there becomes which of the next ones: by key, or else by order.
 * @param {View.Item[]} before
 * @param {View.Item[]} next
 * @returns {(View.Item | undefined)[]}
 */
function match(before, next) {
  const keyed = new Map(before.filter((item) => item.key !== undefined).map((item) => [item.key, item]));
  const others = before.filter((item) => item.key === undefined);
  let other = 0;
  return next.map((item) => {
    const old = item.key === undefined ? others[other++] : keyed.get(item.key);
    if (!old || !isSame(old, item)) return undefined;
    // Of two with the same key only the first one is found.
    keyed.delete(item.key);
    return old;
  });
}

/** @param {View.Item} item */
function end(item) {
  if (item.kind === "tag") item.children.forEach(end);
  if (item.kind !== "component" || !item.live) return;
  item.live.isOver = true;
  waiting.delete(item.live);
  end(item.live.item);
  item.live.ends.forEach((done) => done());
}

/**
 * @param {Element & Record<string, any>} element
 * @param {string} name
 * @param {any} value
 * @param {any} before
 */
function set(element, name, value, before) {
  if (name === "key" || name === "ref") return;
  if (name.startsWith("on")) {
    // A handler that returns false would take the key or the click away from the browser.
    if (value !== before) element[name] = value ? (/** @type {Event} */ event) => void value(event) : null;
  } else if (PROPERTIES.has(name)) {
    const wanted = name === "value" ? String(value ?? "") : Boolean(value);
    if (element[name] !== wanted) element[name] = wanted;
  } else if (name === "initial") {
    // What a field begins with; later it is the person's.
    if (before === undefined && value !== undefined) element.value = value;
  } else if (name === "style") {
    setStyle(/** @type {any} */ (element).style, value ?? {}, before ?? {});
  } else if (value !== before || name === "class") {
    setAttribute(element, name, value);
  }
}

/**
 * @param {CSSStyleDeclaration} style
 * @param {Record<string, any>} next
 * @param {Record<string, any>} before
 */
function setStyle(style, next, before) {
  for (const name of Object.keys(before)) if (!(name in next)) style.removeProperty(name);
  for (const [name, value] of Object.entries(next)) {
    if (value !== before[name]) style.setProperty(name, value === null ? "" : String(value));
  }
}

/**
 * @param {Element} element
 * @param {string} name
 * @param {any} value
 */
function setAttribute(element, name, value) {
  if (name === "class" && Array.isArray(value)) value = value.filter(Boolean).join(" ");
  if (name === "href" && !LINKS.some((start) => String(value).startsWith(start))) value = null;
  if (value === false || value === null || value === undefined) element.removeAttribute(name);
  else if (element.getAttribute(name) !== String(value))
    element.setAttribute(name, value === true ? "" : String(value));
}
