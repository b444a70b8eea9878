// The picture: data centers on an ellipse, joined by lines with their round-trip times.

const SITE_WIDTH = 216;
const SITE_HEADER = 36;
const NODE_HEIGHT = 32;
const MAX_NODE_ROWS = 6; // a larger data center shows its nodes as dots
const DOTS_PER_ROW = 10;
const DOT_PITCH = 20;

function showTopology(status, label) {
  const sites = [...groupBy(status.nodes, (node) => node.data_center)].map(([name, nodes]) => ({
    name,
    nodes,
    down: nodes.every((node) => node.state === "unreachable"),
    height: SITE_HEADER + 4 +
      (nodes.length > MAX_NODE_ROWS ? Math.ceil(nodes.length / DOTS_PER_ROW) * DOT_PITCH : nodes.length * NODE_HEIGHT),
  }));
  const box = phone.matches ? stackSites(sites) : placeSites(sites);
  const rtt = (a, b) => status.links.find((link) => link.from === a.name && link.to === b.name)?.rtt_ms;
  const named = sites.filter((site) => site.name && !phone.matches);
  const links = named.flatMap((a, i) => named.slice(i + 1).map((b) => drawLink(a, b, rtt(a, b), sites.length)));
  const description = status.links.map((link) => `${link.from} to ${link.to}: ${millis(link.rtt_ms)}`).join(", ");

  show("trips", status.links.filter((link) => phone.matches && link.from !== link.to)
    .map((link) => html("li", {}, html("span", {}, `${link.from} – ${link.to}`), millis(link.rtt_ms))));
  show("topology", svg("svg",
    { viewBox: `${box.x} ${box.y} ${box.width} ${box.height}`, role: "img", "aria-label": `Data centers. ${description}` },
    links.map((link) => link.line), sites.map((site) => drawSite(site, rtt(site, site), label)), links.map((link) => link.tag)));
  // The picture scrolls instead of shrinking until it is illegible.
  Object.assign(byId("topology").firstChild.style, { minWidth: `${box.width * 0.55}px`, maxWidth: `${box.width * 1.15}px` });
}

// stackSites is placeSites for a narrow screen, where a list replaces the lines.
function stackSites(sites) {
  let bottom = 2;
  for (const site of sites) {
    Object.assign(site, { x: 0, y: bottom + site.height / 2 });
    bottom += site.height + 8;
  }
  return { x: -SITE_WIDTH / 2 - 2, y: 0, width: SITE_WIDTH + 4, height: bottom };
}

// placeSites gives each site its center, and returns the box around all of them.
function placeSites(sites) {
  const n = sites.length;
  const tallest = Math.max(...sites.map((site) => site.height));
  const spread = (n > 3 ? 0.58 : 0.53) / Math.sin(Math.PI / Math.max(n, 2));
  sites.forEach((site, i) => {
    const angle = (2 * i - 1) * Math.PI / n;
    site.index = i;
    site.x = Math.sin(angle) * spread * (SITE_WIDTH + 130);
    site.y = -Math.cos(angle) * spread * (tallest + 100);
  });
  const x = Math.min(...sites.map((site) => site.x)) - SITE_WIDTH / 2 - 2;
  const y = Math.min(...sites.map((site) => site.y - site.height / 2)) - 2;
  return { x, y, width: -2 * x, height: Math.max(...sites.map((site) => site.y + site.height / 2)) + 2 - y };
}

function drawLink(a, b, rtt, siteCount) {
  const color = a.down || b.down ? "bad" : "info";
  const measured = rtt !== undefined;
  // Lines between opposite sites all cross in the middle, so their tags stand off center.
  const along = siteCount > 2 && 2 * (b.index - a.index) === siteCount ? 0.38 : 0.5;
  return {
    line: svg("line", { class: measured ? color : `${color} unmeasured`, x1: a.x, y1: a.y, x2: b.x, y2: b.y }),
    tag: measured && svg("g", { class: `rtt ${color}`, transform: `translate(${a.x + (b.x - a.x) * along} ${a.y + (b.y - a.y) * along})` },
      svg("title", {}, `${a.name} to ${b.name}`),
      svg("rect", { x: -32, y: -11, width: 64, height: 22, rx: 11 }),
      svg("text", { y: 4 }, millis(rtt))),
  };
}

function drawSite(site, rtt, label) {
  const draw = site.nodes.length > MAX_NODE_ROWS ? drawNodeDot : drawNodeRow;
  return svg("g", { transform: `translate(${site.x - SITE_WIDTH / 2} ${site.y - site.height / 2})` },
    svg("title", {}, site.name),
    svg("rect", { class: site.down ? "site bad" : "site", width: SITE_WIDTH, height: site.height, rx: 12 }),
    svg("text", { class: "site-name", x: 12, y: 23 }, shortened(site.name || "Unknown location", "bold 14px", 140)),
    rtt !== undefined && svg("text", { class: "detail", x: SITE_WIDTH - 12, y: 23 }, millis(rtt)),
    site.nodes.map((node, i) => svg("g", { class: `node ${tone(node.state)}` },
      svg("title", {}, `${label(node.id)}: ${node.state}`), draw(node, i, label(node.id).replace(` in ${site.name}`, "")))));
}

function drawNodeRow(node, i, name) {
  const y = SITE_HEADER + i * NODE_HEIGHT;
  return [
    svg("rect", { x: 8, y, width: SITE_WIDTH - 16, height: NODE_HEIGHT - 4, rx: 7 }),
    svg("circle", { cx: 21, cy: y + 14, r: 4 }),
    svg("text", { x: 32, y: y + 18.5 }, shortened(name, "13px", 92)),
    svg("text", { class: "detail", x: SITE_WIDTH - 16, y: y + 18 }, node.state === "up" ? `leads ${number(node.leaders)}` : node.state),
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
