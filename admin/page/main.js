// Polling and controls. The search and the filters live in the URL, so a view can be reloaded or shared.

const REFRESH_MS = 2000;
const TIMEOUT_MS = 8000; // twice what the node waits for its peers
const TYPING_MS = 150;
const PAGE_SIZE = 15;

const pageURL = location.origin + location.pathname;
let query = new URLSearchParams(location.search);
let shown; // the status on display
let timer;
let generation = 0; // only the answer to the latest request is shown

async function fetchStatus() {
  const parameters = new URLSearchParams(query);
  parameters.set("limit", PAGE_SIZE);
  const response = await fetch(`${pageURL.replace(/\/$/, "")}/status.json?${parameters}`, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (!response.ok) throw new Error(`${response.status}: ${(await response.text()).trim().slice(0, 200)}`);
  return response.json();
}

async function refresh() {
  const mine = generation;
  const result = await fetchStatus().catch((error) => error);
  if (mine !== generation) return;
  if (byId("live").checked && !document.hidden) schedule(REFRESH_MS);

  const failed = result instanceof Error;
  byId("offline").hidden = !failed;
  byId("main").classList.toggle("stale", failed);
  if (failed) {
    document.title = "No status · CopyCat";
    show("offline", `No status from this page's node (${result.message}). `,
      shown && `The data below is from ${clock(shown.at)}. The other nodes may still be running.`);
  } else if (result.offset > 0 && result.structures.length === 0) {
    select("offset", 0); // the list has shrunk
  } else {
    shown = result;
    byId("main").hidden = false;
    render(shown, query);
  }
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
byId("live").addEventListener("change", ({ target }) => target.checked ? schedule(0) : cancel());
document.addEventListener("visibilitychange", () => {
  if (byId("live").checked && !document.hidden) schedule(0);
});
phone.addEventListener("change", () => shown && render(shown, query));
showControls();
schedule(0);
