// Polling and controls. The search and the filters live in the URL, so a view can be reloaded or shared.

const REFRESH_MS = 2000;
const TIMEOUT_MS = 8000; // twice what the node waits for its peers
const TYPING_MS = 150;
const PAGE_SIZE = 15;

const pageURL = location.origin + location.pathname;
let query = new URLSearchParams(location.search);
let shown; // the status on display
let withheld; // what stands in place of its verdict while that may be outdated
let timer;
let generation = 0; // only the answer to the latest request is shown

const isLive = () => byId("live").checked && !document.hidden;

async function fetchStatus() {
  const parameters = new URLSearchParams(query);
  parameters.set("limit", PAGE_SIZE);
  const response = await fetch(`${pageURL.replace(/\/$/, "")}/status.json?${parameters}`, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (response.ok) return response.json();
  const message = (await response.text()).trim().slice(0, 200);
  const [name] = message.split(" "); // the node's refusal of a parameter begins with its name
  if (response.status !== 400 || !query.has(name)) throw new Error(`${response.status}: ${message}`);
  query.delete(name);
  byId("ignored").append(visible(`The page ignores a parameter of its URL: ${message}. `));
  byId("ignored").hidden = false;
  return fetchStatus();
}

async function refresh() {
  const mine = generation;
  const result = await fetchStatus().catch((error) => error);
  if (mine !== generation) return;
  if (isLive()) schedule(REFRESH_MS);

  const failed = result instanceof Error;
  byId("offline").hidden = !failed;
  byId("main").classList.toggle("stale", failed);
  if (failed) {
    withheld = "No status";
    show("offline", `No status from this page's node (${result.message}). The other nodes may still be running.`);
  } else if (result.offset > 0 && result.structures.length === 0) {
    return select("offset", 0); // the list has shrunk
  } else {
    shown = result;
    withheld = isLive() ? "" : "Paused";
    byId("main").hidden = false;
  }
  draw();
}

function draw() {
  if (shown) render(shown, query);
  if (withheld) showNoVerdict(withheld, shown);
}

// pauseOrResume leaves the verdict withheld until a new status has arrived.
function pauseOrResume() {
  if (isLive()) return schedule(0);
  cancel();
  withheld = "Paused";
  draw();
}

function cancel() {
  generation++;
  clearTimeout(timer);
}

function schedule(delay) {
  cancel();
  timer = setTimeout(refresh, delay);
}

// select sets or clears one parameter. Any but the offset returns to the first page.
function select(name, value, delay = 0) {
  show("ignored");
  byId("ignored").hidden = true;
  query.delete("offset");
  if (value) query.set(name, value);
  else query.delete(name);
  history.replaceState(null, "", Object.assign(new URL(location.href), { search: query }));
  schedule(delay);
}

function showControls() {
  byId("search").value = query.get("q") ?? "";
  byId("problems").checked = query.get("problems") === "1";
}

// A named button sets or clears the filter of that name. Setting it replaces all other filters.
function clickFilter({ target }) {
  const button = target.closest("button[name]");
  if (!button) return;
  if (button.value) query = new URLSearchParams();
  select(button.name, button.value);
  showControls();
  byId("structures-card").scrollIntoView({ block: "nearest" });
}

byId("main").addEventListener("click", clickFilter);
byId("search").addEventListener("input", ({ target }) => select("q", target.value, TYPING_MS));
byId("problems").addEventListener("change", ({ target }) => select("problems", Number(target.checked)));
byId("previous").addEventListener("click", () => select("offset", Math.max(shown.offset - PAGE_SIZE, 0)));
byId("next").addEventListener("click", () => select("offset", shown.offset + PAGE_SIZE));
byId("live").addEventListener("change", pauseOrResume);
document.addEventListener("visibilitychange", pauseOrResume);
phone.addEventListener("change", draw);
showControls();
schedule(0);
