// The sections of the page, as functions of status.json.

function render(status, query) {
  const label = nodeLabels(status.nodes);
  showSummary(status, label);
  showTopology(status, label);
  showStructures(status, query, label);
  showConditions(status, label);
  show("losses", status.data_centers.map((dc) => lossRow(dc, status)));
  show("events", status.events.map((event) => eventRow(event, label, status)));
  show("nodes", status.nodes.map((node) => nodeRow(node, status, label)));
}

// nodeLabels returns a function that names a node, by its host and data center if it has no name.
// The end of the ID is added where that is not unique. An event has the name of a node that is no longer listed.
function nodeLabels(nodes) {
  const labels = new Map();
  for (const [name, same] of groupBy(nodes, (node) => node.name || node.address && `${node.address.replace(/:11983$/, "")} in ${node.data_center}`)) {
    if (!name) continue;
    for (const { id } of same) labels.set(id, same.length === 1 ? name : `${name}…${id.slice(-6)}`);
  }
  const former = (id, name = "") => name && !nodes.some((node) => node.name === name) ? name : `${name && `former ${name}`}…${id.slice(-6)}`;
  return (id, formerName) => labels.get(id) ?? former(id, formerName);
}

const badge = (word) => html("span", { class: `badge ${tone(word)}` }, word);
// A cell repeats its column's heading, which a phone shows beside it.
const cell = (heading, ...children) => html("td", { "data-heading": heading }, html("div", {}, ...children));
const numberCell = (heading, content) => fill(cell(heading, content), { class: "number" }, []);
const note = (content) => content && html("small", {}, content);

function showSummary(status, label) {
  const { totals, nodes, health } = status;
  const needed = nodes.filter((node) => node.state !== "offline").length;
  const down = nodes.filter((node) => node.state === "unreachable").length;
  const lastBackup = Math.max(0, ...nodes.map((node) => Date.parse(node.last_backup) || 0));
  const unexplained = status.conditions.filter((_, i) => !status.page.consequences.includes(i));
  const findings = [
    down && `${count(down, "node")} unreachable`,
    totals.unavailable && `${count(totals.unavailable, "structure")} unavailable`,
    totals.degraded && `${count(totals.degraded, "structure")} degraded`,
    unexplained.length && count(conditionCount(unexplained), "health condition"),
  ].filter(Boolean);
  const total = (name, value, color) => html("div", { class: color || "" }, html("dt", {}, name), html("dd", {}, value));

  document.title = `${capitalized(health)} · CopyCat`;
  show("origin", "Cluster ", html("code", {}, status.cluster_id), ` · seen from ${label(status.seen_from)} at `, clock(status.at));
  show("verdict", html("strong", { class: tone(health) }, capitalized(health)),
    html("p", { class: "muted" }, findings.join(" · ") || "Every voting node answers, and every structure has a leader."));
  showKeys(status.keys);
  showStandby(status);
  showUpgrade(status.upgrade);
  show("totals",
    total("Nodes up", `${needed - down} / ${needed}`, down && "bad"),
    total("Structures", number(totals.structures)),
    total("Degraded", number(totals.degraded), totals.degraded && "warn"),
    total("Unavailable", number(totals.unavailable), totals.unavailable && "bad"),
    total("Last backup", lastBackup ? `${span(Date.parse(status.at) - lastBackup)} ago` : "none"));
}

// showNoVerdict replaces the verdict of a page that gets no updates. last is the status on display, if there is one.
function showNoVerdict(reason, last) {
  document.title = `${reason} · CopyCat`;
  show("verdict", html("strong", { class: "info" }, reason), last && html("p", { class: "muted" }, `The data below is from ${clock(last.at)}.`));
}

// span rounds a number of milliseconds down to one unit.
function span(ms) {
  const [unit, length] = [["d", 864e5], ["h", 36e5], ["min", 6e4]].find(([, length]) => ms >= length) ?? ["s", 1e3];
  return `${number(Math.floor(Math.max(ms, 0) / length))} ${unit}`;
}

function certificate({ certificate_expiry: expiry }, now) {
  if (!expiry) return "–";
  const left = Date.parse(expiry) - Date.parse(now);
  return html("span", { title: clock(expiry), class: left < 21 * 864e5 ? `badge ${left > 0 ? "warn" : "bad"}` : "" }, left > 0 ? `in ${span(left)}` : "expired");
}

const lagSeconds = (seconds) => `${seconds.toFixed(1)} s`;

function showStandby({ standby, conditions, page }) {
  byId("standby-card").hidden = !standby;
  if (!standby) return;
  const data_center = page.standby ?? standby.data_center;
  const primary = page.primary ?? standby.primary;
  const { obstacle, lag_seconds: lag, missing, without, named = [] } = standby;
  const well = lag !== null && !missing && !conditions.some((c) => c.kind.startsWith("standby_"));
  const row = (name, details, color, text) =>
    html("li", {}, html("span", {}, name, note(details)), html("span", { class: `badge ${color}` }, text));
  if (obstacle) return show("standby", row(data_center, capitalized(obstacle), "info", "no standby copies"));
  show("standby",
    row(data_center, `For the primary ${primary}`, well ? "good" : "warn", lag !== null ? `lag ${lagSeconds(lag)}` : missing ? "no copy" : "lag unknown"),
    missing && row("Copy missing", "A promotion would leave these unavailable", "warn", count(missing, "structure")),
    without && row("No standby copy", named.slice(0, 5).join("; ") + (without > 5 ? "; …" : ""), "info", count(without, "structure")));
}

function showKeys({ needed, unknown }) {
  byId("keys-card").hidden = needed.length === 0 && !unknown;
  show("keys",
    needed.map(({ key, structures, examples }) => html("li", {},
      html("span", {}, `Key ${key}`, note(examples.join(", ") + (structures > examples.length ? ", …" : ""))),
      html("button", { class: "badge info", name: "key", value: key }, `${count(structures, "structure")} ›`))),
    unknown && html("li", {}, html("span", {}, "Other keys", note(capitalized(unknown))), html("span", { class: "badge warn" }, "unknown")));
}

function showUpgrade(upgrade) {
  const matters = upgrade && (upgrade.open || upgrade.held || upgrade.rollback_level > upgrade.final_level);
  byId("upgrade-card").hidden = !matters;
  show("upgrade", upgrade && html("li", {},
    html("span", {}, upgrade.rollback, note(upgrade.next)), badge(upgrade.held ? "held" : upgrade.open ? "open" : "final")));
}

const conditionCount = (conditions) => conditions.reduce((sum, c) => sum + 1 + (c.more ?? 0), 0);

// showConditions shows the cause once, with the conditions that follow from it folded away, and then the others.
function showConditions(status, label) {
  const { cause, health, conditions } = status;
  const groups = (list) => [...groupBy(list, (c) => c.severity + c.kind + generalRemedy(c)).values()].map((same) => conditionGroup(same, status, label));
  const follows = new Set(status.page.consequences);
  const effects = conditions.filter((_, i) => follows.has(i));
  byId("conditions-card").hidden = conditions.length === 0 && !cause;
  show("conditions",
    cause && html("div", { id: "cause", class: `condition ${tone(health)}` },
      html("p", {}, html("strong", {}, readable(cause.text, status, label)), " ", cause.remedy),
      effects.length && html("details", {},
        html("summary", { class: "muted" }, `Effects: ${[...new Set(effects.map((c) => c.kind))].join(", ")}`), groups(effects))),
    groups(conditions.filter((_, i) => !follows.has(i))));
}

const generalRemedy = (c) => c.structure ? c.remedy.replaceAll(c.structure, "") : c.remedy;

// readable is names.Shorten: it replaces the IDs in a node's message with names, except in a path.
function readable(message, { nodes, page }, label) {
  const annotated = /(\/?)\b([0-7][0-9A-HJKMNP-TV-Z]{25})\b(?:@(\d+(?:\.\d+(?:-[0-9a-f]+)?)?))?(?: \(("(?:[^"\\]|\\.)*")\))?/g;
  return message.replace(annotated, (match, slash, id, incarnation, quoted) => {
    let name = quoted;
    if (id === page.catalog_id) name = "the catalog";
    if (nodes.some((node) => node.id === id)) name = label(id);
    if (slash || !name) return match;
    return incarnation ? `${name} (incarnation ${incarnation})` : name;
  });
}

// subjectName names the structure of a condition or an event.
function subjectName({ structure, structure_name: name }, { page }) {
  return structure === page.catalog_id || structure === "catalog" ? "the catalog" : name ?? structure;
}

function conditionGroup([first, ...rest], status, label) {
  const cause = (c) => html("p", {}, readable(c.cause, status, label), note([
    `On ${label(c.node)} since ${clock(c.since)}`,
    /^\w{26}$/.test(c.peer) && `about ${label(c.peer)}`, // a node ID, not an address
    c.structure && `in ${subjectName(c, status)}`,
    c.more && `${number(c.more)} more on that node`,
  ].filter(Boolean).join(" · ")));
  return html("div", { class: `condition ${tone(first.severity)}` },
    html("strong", {}, first.kind), " ", badge(first.severity),
    cause(first),
    html("p", {}, html("strong", {}, "Remedy: "), first.remedy),
    rest.length && html("details", {}, html("summary", { class: "muted" }, `${number(conditionCount(rest))} more like this`), rest.map(cause)));
}

function lossRow(dc, status) {
  let outcome = html("span", { class: "badge good" }, "nothing stops");
  if (dc.stops) {
    const others = dc.stops - (dc.stops_catalog ? 1 : 0);
    const what = [dc.stops_catalog && "catalog", others && count(others, "structure")].filter(Boolean).join(" + ");
    outcome = html("button", { class: "badge warn", name: "depends_on", value: dc.name }, `stops ${what} ›`);
  } else if (status.nodes.every((node) => node.data_center !== dc.name || node.state === "unreachable")) {
    outcome = html("span", { class: "badge bad" }, "already unreachable");
  } else if (status.totals.unavailable) {
    outcome = badge("nothing more stops");
  }
  return html("li", {}, html("span", {}, dc.name), outcome);
}

function eventRow(event, label, status) {
  const nodes = [event.node && label(event.node, event.node_name), event.by_node && label(event.by_node, event.by_node_name)].filter(Boolean).join(" → ");
  const subject = subjectName(event, status);
  const site = event.kind === "site promoted" && status.nodes.find((node) => node.id === event.node)?.data_center;
  return html("li", { class: tone(event.kind) },
    html("span", {}, capitalized(event.kind), site ? `: ${site}, through ${nodes}` : nodes && `: ${nodes}`,
      note(event.count > 1 ? `${subject} and ${number(event.count - 1)} more` : subject),
      note(event.seen_by && `seen by ${label(event.seen_by)}`)),
    html("time", { datetime: event.at }, clock(event.at)));
}

function showStructures(status, query, label) {
  const { structures, offset, matched } = status;
  const filter = (name, describe) => query.get(name) &&
    html("button", { class: "badge info", name, value: "", title: "Remove this filter" }, `${describe(query.get(name))} ×`);
  const end = offset + structures.length;
  show("filters", filter("depends_on", (dc) => `depends on ${dc}`), filter("node", (id) => `on ${label(id)}`),
    filter("key", (key) => `needs key ${key}`));
  show("structures", structures.map((structure) => structureRow(structure, status, label)));
  show("range", matched ? `${number(offset + 1)}–${number(end)} of ${number(matched)}` : "No structure matches.");
  byId("previous").disabled = offset === 0;
  byId("next").disabled = end >= matched;
}

function structureRow(s, status, label) {
  const members = [...s.members].sort((a, b) => !a.voter - !b.voter || label(a.node).localeCompare(label(b.node)));
  const whole = s.store ?? s;
  const oneVoter = status.page.one_voter.includes(s.id);
  const state = oneVoter && whole.state === "available" ? "one voter" : whole.state;
  const name = s.catalog || s.name ? html("strong", { title: s.id }, s.name ?? "The catalog") : html("code", {}, s.id);
  // The cause at the top of the page says why a quorum is lost.
  const explained = status.cause && s.state === "no quorum";
  const waits = (oneVoter || s.voter_data_centers || s.state !== "available") && !explained && s.waits;
  return html("tr", s.parent ? { class: "shard" } : {},
    html("td", { class: "name" }, name),
    cell("Kind", s.kind ?? "–", note(s.store && count(s.store.shards, "shard")), note(s.keys && `key ${s.keys.join(", ")}`),
      note(s.keys_unknown && "keys unknown")),
    cell("State", badge(state), note(s.inferred ? "no replica reported" : waits && readable(waits, status, label))),
    cell("Leader", s.leader ? label(s.leader) : "–"),
    fill(cell("Replicas", members.map((member) => memberTag(member, label)),
      note(s.voter_data_centers && `voters prefer ${s.voter_data_centers.join(", ")}`)), { class: "members" }, []),
    cell("Depends on", s.depends_on?.join(", ") ?? "–", note(s.no_standby && `no standby: ${s.no_standby}`),
      note(s.standby_missing && "no standby copy"),
      note(s.standby_lag_seconds >= 1 && `standby ${lagSeconds(s.standby_lag_seconds)} behind`)),
    numberCell("Size", whole.bytes ? bytes(whole.bytes) : "–"),
    numberCell("Commits", s.inferred ? "–" : number(s.commits)),
    numberCell("Lag", s.lag === null ? "–" : number(s.lag)));
}

function memberTag(member, label) {
  return html("span", { class: member.down ? "member bad" : "member" }, [
    label(member.node),
    !member.voter && (member.outgoing ? "outgoing" : "learner"),
    member.down ? "down" : member.lag && `lag ${number(member.lag)}`,
  ].filter(Boolean).join(" · "));
}

function nodeRow(node, status, label) {
  return html("tr", {},
    html("td", { class: "name" }, html("strong", {}, label(node.id)), note(html("code", {}, node.id))),
    cell("State", badge(node.state), node.leaving && badge("leaving"), node.drained && badge("drained"), node.non_voting && badge("non-voting"), note(node.reason)),
    cell("Version", node.feature_level === undefined ? "–" : `level ${node.feature_level}`, note(node.version)),
    cell("Location", node.data_center ? `${node.data_center} / ${node.rack}` : "–"),
    cell("Address", node.dials_out ? "dials out" : html("code", {}, node.address || "–")),
    numberCell("Round trip", node.id === status.seen_from ? "this node" : node.rtt_ms ? millis(node.rtt_ms) : "–"),
    numberCell("Free disk", node.free_bytes ? bytes(node.free_bytes) : "–"),
    numberCell("Certificate expires", certificate(node, status.at)),
    numberCell("Leaders", number(node.leaders)),
    numberCell("Replicas", html("button", { class: "badge info", name: "node", value: node.id, title: "List this node's structures" }, `${number(node.replicas)} ›`)));
}
