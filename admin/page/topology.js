// The picture: data centers side by side, joined by lines with their round-trip times.

const SITE_WIDTH = 216;
const SITE_HEADER = 30;
const NODE_HEIGHT = 26;
const MAX_NODE_ROWS = 3; // a larger data center shows its nodes as dots
const DOTS_PER_ROW = 10;
const DOT_PITCH = 20;
const MAX_LINKED_SITES = 3; // with more sites, a list replaces the lines
const SITES_PER_ROW = 4;
const LINK_LENGTH = 84;
const SITE_GAP = 8;
const DETOUR = 16; // how far below the sites the line between the outer two runs

function showTopology(status, label) {
  const sites = [...groupBy(status.nodes, (node) => node.data_center)].map(([name, nodes]) => ({
    name,
    nodes,
    role: siteRole(name, status),
    down: nodes.every((node) => node.state === "unreachable"),
    height: SITE_HEADER + 4 +
      (nodes.length > MAX_NODE_ROWS ? Math.ceil(nodes.length / DOTS_PER_ROW) * DOT_PITCH : nodes.length * NODE_HEIGHT),
  }));
  const linked = !phone.matches && sites.length <= MAX_LINKED_SITES;
  const box = placeSites(sites, phone.matches ? 1 : SITES_PER_ROW, linked ? LINK_LENGTH : SITE_GAP);
  const rtt = (a, b) => status.links.find((link) => link.from === a.name && link.to === b.name)?.rtt_ms;
  const named = sites.filter((site) => site.name && linked);
  const links = named.flatMap((a, i) => named.slice(i + 1).map((b) => drawLink(a, b, rtt(a, b), box.height)));
  const height = box.height + (links.some((link) => link.detour) ? DETOUR + 12 : 0);
  const description = status.links.map((link) => `${link.from} to ${link.to}: ${millis(link.rtt_ms)}`).join(", ");

  show("trips", status.links.filter((link) => !linked && link.from !== link.to)
    .map((link) => html("li", {}, html("span", {}, `${link.from} – ${link.to}`), millis(link.rtt_ms))));
  show("topology", svg("svg",
    { viewBox: `-2 -2 ${box.width + 4} ${height + 4}`, role: "img", "aria-label": `Data centers. ${description}` },
    links.map((link) => link.line), sites.map((site) => drawSite(site, rtt(site, site), label)), links.map((link) => link.tag)));
  // The picture scrolls instead of shrinking until it is illegible.
  Object.assign(byId("topology").firstChild.style, { minWidth: `${box.width * 0.55}px`, maxWidth: `${box.width + 4}px` });
}

// siteRole returns "primary" or "standby" for one of two sites, and otherwise nothing.
function siteRole(name, { page, standby }) {
  if (!name || !page.primary) return "";
  if (name === page.primary) return "primary";
  return name === page.standby && !standby.obstacle ? "standby" : "";
}

// placeSites gives each site its upper left corner, and returns the size of the box around all of them.
function placeSites(sites, perRow, gap) {
  let top = 0;
  for (let first = 0; first < sites.length; first += perRow) {
    const row = sites.slice(first, first + perRow);
    row.forEach((site, column) => Object.assign(site, { column, x: column * (SITE_WIDTH + gap), y: top }));
    top += Math.max(...row.map((site) => site.height)) + SITE_GAP;
  }
  return { width: Math.min(sites.length, perRow) * (SITE_WIDTH + gap) - gap, height: top - SITE_GAP };
}

// drawLink joins neighbors with a straight line, and other sites with one that passes below the row.
function drawLink(a, b, rtt, bottom) {
  const color = a.down || b.down ? "bad" : "info";
  const measured = rtt !== undefined;
  const detour = b.column - a.column > 1;
  const from = a.x + SITE_WIDTH / 2;
  const to = b.x + SITE_WIDTH / 2;
  const y = detour ? bottom + DETOUR : SITE_HEADER;
  return {
    detour,
    line: svg("path", { class: `link ${color} ${measured ? "" : "unmeasured"}`, d: `M${from} ${SITE_HEADER}V${y}H${to}V${SITE_HEADER}` }),
    tag: measured && svg("g", { class: `rtt ${color}`, transform: `translate(${(from + to) / 2} ${y})` },
      svg("title", {}, `${a.name} to ${b.name}`),
      svg("rect", { x: -32, y: -11, width: 64, height: 22, rx: 11 }),
      svg("text", { y: 4 }, millis(rtt))),
  };
}

function drawSite(site, rtt, label) {
  const draw = site.nodes.length > MAX_NODE_ROWS ? drawNodeDot : drawNodeRow;
  return svg("g", { transform: `translate(${site.x} ${site.y})` },
    svg("title", {}, site.name),
    svg("rect", { class: `site ${site.role} ${site.down ? "bad" : ""}`, width: SITE_WIDTH, height: site.height, rx: 12 }),
    svg("text", { class: "site-name", x: 12, y: 21 }, shortened(site.name || "Unknown location", "bold 14px", site.role ? 90 : 140),
      site.role && svg("tspan", { class: "role", dx: 7 }, site.role)),
    rtt !== undefined && svg("text", { class: "detail", x: SITE_WIDTH - 12, y: 21 }, millis(rtt)),
    site.nodes.map((node, i) => svg("g", { class: `node ${tone(node.state)}` },
      svg("title", {}, `${label(node.id)}: ${node.state}`), draw(node, i, label(node.id).replace(` in ${site.name}`, "")))));
}

function drawNodeRow(node, i, name) {
  const y = SITE_HEADER + i * NODE_HEIGHT;
  return [
    svg("rect", { x: 8, y, width: SITE_WIDTH - 16, height: NODE_HEIGHT - 4, rx: 7 }),
    svg("circle", { cx: 21, cy: y + 11, r: 4 }),
    svg("text", { x: 32, y: y + 15.5 }, shortened(name, "13px", 92)),
    svg("text", { class: "detail", x: SITE_WIDTH - 16, y: y + 15 }, node.state === "up" ? `leads ${number(node.leaders)}` : node.state),
  ];
}

function drawNodeDot(node, i) {
  const cx = 18 + (i % DOTS_PER_ROW) * DOT_PITCH;
  const cy = SITE_HEADER + 7 + Math.floor(i / DOTS_PER_ROW) * DOT_PITCH;
  return svg("circle", { cx, cy, r: node.state === "unreachable" ? 8 : 5 });
}

const ruler = document.createElement("canvas").getContext("2d");

// shortened fits a name into a width. It keeps both ends, because names often differ only in the last characters.
function shortened(name, font, width) {
  ruler.font = `${font} ${getComputedStyle(document.body).fontFamily}`;
  let text = visible(name);
  const characters = [...text];
  for (let keep = characters.length - 4; keep > 0 && ruler.measureText(text).width > width; keep--) {
    text = [...characters.slice(0, keep), "…", ...characters.slice(-3)].join("");
  }
  return text;
}
