// Building and updating elements. page.go joins the scripts into one module, starting with this one.

const byId = (id) => document.getElementById(id);

// visible spells out the characters that are invisible or would reorder the text around them. It joins lines.
function visible(text) {
  return String(text).replace(/\r?\n/g, " ").replace(/[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu,
    (c) => "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0"));
}

// fill sets attributes and children. Strings become text, never markup. Empty children are skipped.
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children.flat().filter(Boolean).map((child) => child instanceof Node ? child : visible(child)));
  return element;
}

const html = (tag, attributes, ...children) => fill(document.createElement(tag), attributes, children);
const svg = (tag, attributes, ...children) => fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

// show makes children the content of an element. It changes only what differs, so that focus, selection,
// scroll positions and open details survive a refresh.
function show(id, ...children) {
  patchChildren(byId(id), html("div", {}, ...children));
}

function patchChildren(current, wanted) {
  const have = [...current.childNodes];
  const want = [...wanted.childNodes];
  want.forEach((node, i) => have[i] ? patch(have[i], node) : current.append(node));
  have.slice(want.length).forEach((node) => node.remove());
}

function patch(current, wanted) {
  if (current.isEqualNode(wanted)) return;
  if (current.nodeName !== wanted.nodeName || current instanceof Text) {
    current.replaceWith(wanted);
    return;
  }
  for (const name of current.getAttributeNames()) {
    if (name !== "open" && !wanted.hasAttribute(name)) current.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) current.setAttribute(name, value);
  patchChildren(current, wanted);
}

const number = (n) => n.toLocaleString("en");
const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;
const millis = (ms) => `${ms.toFixed(ms < 1 ? 2 : ms < 10 ? 1 : 0)} ms`;
const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

function bytes(n) {
  const unit = Math.min(Math.floor(Math.log2(n) / 10), 4);
  return `${(n / 1024 ** unit).toFixed(unit && n < 10 * 1024 ** unit ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][unit]}`;
}

// phone matches the screens on which style.css turns tables into cards.
const phone = matchMedia("(max-width: 600px)");

// clock shows a time in the browser's time zone, and names that zone.
function clock(timestamp) {
  const at = new Date(timestamp);
  const zone = { timeZoneName: "short" };
  return at.toDateString() === new Date().toDateString() ? at.toLocaleTimeString([], zone) : at.toLocaleString([], zone);
}

function groupBy(items, keyOf) {
  const groups = new Map();
  for (const item of items) groups.set(keyOf(item), [...groups.get(keyOf(item)) ?? [], item]);
  return groups;
}

const TONES = {
  good: ["healthy", "up", "available", "node joined", "node reachable again", "quorum regained", "replica replaced", "replica rebuilt"],
  warn: ["warning", "degraded", "replica lost", "site promoted", "one voter"],
  bad: ["critical", "unreachable", "no leader", "no quorum", "node down", "quorum lost"],
};

// tone returns the class that colors a state, a severity or a kind of event.
const tone = (word) => Object.keys(TONES).find((name) => TONES[name].includes(word)) ?? "info";
