// The live picture. It asks for `topology` once a second while it is visible, and keeps the samples of its charts.
//
// Every text in a picture comes from other machines. It reaches the document only as a text node or an attribute's value.

/**
 * What `json.rs` writes. Nodes refer to each other by their position in `nodes`.
 * @typedef {{at_ms: number, period_ms: number, name: ?string, is_cluster: boolean, is_truncated: boolean, nodes: Member[],
 *   trees: [at: number, depth: number][][], shards: Shard[], drifts: Drift[], health: Health}} Picture
 * @typedef {{level: "healthy" | "partly-known" | "degraded" | "critical", summary: string, headline: string, findings: Finding[]}} Health
 * @typedef {{check: string, severity: "note" | "warning" | "critical", nodes: number[], reason: string, cure: string}} Finding
 * @typedef {{address: string, role: "primary" | "replica" | "sentinel" | "unknown", is_own: boolean, is_voter: boolean,
 *   is_loading: boolean, down_for_sentinels: number, link: ?Link, failure: ?Failure, report: ?Told}} Member
 * @typedef {{primary: number, state: "up" | "syncing" | "down", lag_ms: ?number, lag_bytes: ?number}} Link
 * @typedef {{kind: "silent" | "refused" | "unasked", text: string}} Failure
 * @typedef {{run_id: string, product: string, version: string, ops_per_s: number, memory_bytes: number, keys: number, quorum_state: string,
 *   quorum_epoch: number, shared_entries: number, watched_groups: number, watch: ?{primary: string, is_down: boolean, quorum: number},
 *   shard: ?number, local_reads: number, relayed_reads: {reason: string, reads: number}[],
 *   write_obstacle: ?string, finds_cluster_down: boolean, refusals: string[], events: Remembered[], archive: ?Archive}} Told
 * @typedef {{lag_ms: number, lag_bytes: ?number, has_archiver: boolean, is_stalled: boolean}} Archive
 * @typedef {{at_ms: number, name: string, primary: ?string, down_ms: ?number, reason: string, bytes: ?number, took_ms: ?number}} Remembered
 * @typedef {{primary: ?number, is_failed: boolean, slots: [first: number, last: number][]}} Shard
 * @typedef {{node: number} & ({kind: "off", option: string} | {kind: "lags" | "differs" | "shard", other: number} |
 *   {kind: "unapplied", entries: number})} Drift
 */
/** @typedef {"good" | "warn" | "bad" | "lead" | "plain"} Tone */
/** @typedef {{at_ms: number, tone: Tone, text: string, detail: string}} Entry A line of the timeline or of the syncs. */

const POLL_MS = 1000;
/** The wait while the server asks its group for the first time. */
const FIRST_POLL_MS = 200;
/** A survey takes up to 4 s, so a picture that stays the same for this much longer than its period is stale. */
const PATIENCE_MS = 6000;
/** The charts show from this time span to the next, seconds. */
const SPAN_MIN_S = 15;
const SPAN_MAX_S = 300;
const CHART_HEIGHT = 38;
/** Further servers get numbers without charts. */
const CHARTED_MAX = 60;
const ENTRIES_MAX = 100;
/** How many nodes a finding names. */
const NAMED_MAX = 6;
/** Deeper replicas are not indented further. */
const DEPTH_MAX = 6;
const SLOTS = 16384;
const TOKEN_KEY = "admin-token";

// Words and numbers.

/** @param {number} value @param {number} step @param {string[]} units */
function scaled(value, step, units) {
  let unit = 0;
  for (; value >= step && unit + 1 < units.length; unit++) value /= step;
  return value.toFixed(unit > 0 && value < 100 ? 1 : 0) + (units[unit] && `\u00a0${units[unit]}`);
}

const count = (/** @type {number} */ n) => scaled(n, 1000, ["", "k", "M", "G"]);
const size = (/** @type {number} */ bytes) => scaled(bytes, 1024, ["B", "kB", "MB", "GB", "TB"]);
const duration = (/** @type {number} */ ms) => scaled(ms, 1000, ["ms", "s"]);
const counted = (/** @type {number} */ n, /** @type {string} */ one, many = `${one}s`) => `${count(n)} ${n === 1 ? one : many}`;

/** The time of day, with the date unless that is today. @param {number} ms */
function clock(ms) {
  const date = new Date(ms);
  const time = date.toLocaleTimeString([], { hourCycle: "h23" });
  return date.toDateString() === new Date().toDateString() ? time : `${date.toLocaleDateString([], { month: "short", day: "numeric" })} ${time}`;
}

// The document.

/** @param {string} id */
const part = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} tag @param {string} classes @param {(Node | string | false | null)[]} children */
function make(tag, classes, ...children) {
  const element = document.createElement(tag);
  element.className = classes;
  for (const child of children) if (child) element.append(child);
  return element;
}

/** Replaces only the children that differ, so that a selection, the focus and a screen reader stay where they are.
 * @param {Element} parent @param {Node[]} children */
function fill(parent, children) {
  children.forEach((child, at) => {
    const old = parent.childNodes[at];
    if (!old) parent.append(child);
    else if (!old.isEqualNode(child)) old.replaceWith(child);
  });
  while (parent.childNodes.length > children.length) parent.lastChild?.remove();
}

/** @param {Element} element @param {string} text */
const write = (element, text) => fill(element, [document.createTextNode(text)]);

/** A number with a small chart of its past. The pointer and the arrow keys read earlier samples. */
class Chart {
  /** @type {number[]} */ #times = [];
  /** @type {(number | null)[]} */ #values = [];
  /** @type {import("uplot") | undefined} */ #plot;
  /** The time of the sample that is being read. @type {number | undefined} */ #chosen;
  #format = count;
  #label = make("span", "");
  #value = make("b", "");
  #area = make("div", "plot");
  element = make("div", "chart", make("p", "caption", this.#label, this.#value), this.#area);
  #title = "";
  #color = "";
  #floor = 0;

  /** @param {string} title @param {string} color the name of a variable in the style sheet @param {number} floor the least height of the scale */
  constructor(title, color, floor) {
    [this.#title, this.#color, this.#floor] = [title, color, floor];
    Object.assign(this.element, { tabIndex: 0, role: "group", ariaLabel: `${title}; the arrow keys read earlier values` });
    this.element.addEventListener("blur", () => this.#choose(undefined));
    this.element.addEventListener("keydown", (event) => {
      const last = this.#times.length - 1;
      const at = this.#chosen === undefined ? last : this.#times.indexOf(this.#chosen);
      const to = { ArrowLeft: at - 1, ArrowRight: at + 1, Home: 0, End: last }[event.key];
      if (to === undefined) return;
      event.preventDefault();
      this.#choose(to < last ? this.#times[Math.max(to, 0)] : undefined);
    });
  }

  /** @param {Picture} picture @param {?number} value @param {(value: number) => string} format */
  add({ at_ms, period_ms }, value, format) {
    const time = at_ms / 1000;
    // Samples in another unit, or from before the clock was set back, do not belong on the same line.
    if ((value !== null && format !== this.#format) || time <= (this.#times.at(-1) ?? 0)) [this.#times, this.#values] = [[], []];
    if (value !== null) this.#format = format;
    // No line is drawn through the time in which the page was hidden or paused.
    const before = this.#times.at(-1) ?? time;
    if (time - before > (period_ms + PATIENCE_MS) / 1000) {
      this.#times.push((before + time) / 2);
      this.#values.push(null);
    }
    this.#times.push(time);
    this.#values.push(value);
    const old = this.#times.findIndex((own) => own >= time - SPAN_MAX_S);
    this.#times.splice(0, old);
    this.#values.splice(0, old);
    this.#choose(this.#chosen);
  }

  /** @param {number | undefined} time */
  #choose(time) {
    const at = time === undefined ? -1 : this.#times.indexOf(time);
    const value = this.#values.at(at) ?? null;
    this.#chosen = at < 0 ? undefined : time;
    write(this.#label, this.#chosen === undefined ? this.#title : clock(this.#chosen * 1000));
    write(this.#value, value === null ? "–" : this.#format(value));
  }

  draw() {
    const size = { width: this.#area.clientWidth, height: CHART_HEIGHT };
    if (size.width === 0) return;
    const color = () => getComputedStyle(this.element).getPropertyValue(this.#color);
    // The colours have six digits, and two more make the area translucent.
    const series = { stroke: color, fill: () => `${color()}24`, width: 1.5, points: { show: false } };
    this.#plot ??= new uPlot({
      ...size,
      padding: [3, 0, 2, 0],
      legend: { show: false },
      cursor: { y: false, points: { show: false }, drag: { x: false, y: false } },
      axes: [{ show: false }, { show: false }],
      scales: {
        x: { time: false, range: () => [Math.min(this.#times[0] ?? 0, (this.#times.at(-1) ?? 0) - SPAN_MIN_S), this.#times.at(-1) ?? 0] },
        y: { range: (_plot, _min, max) => [0, Math.max(max * 1.15, this.#floor)] },
      },
      series: [{}, series],
      hooks: {
        setCursor: [({ cursor: { idx } }) => {
          if (typeof idx === "number") this.#choose(this.#times[idx]);
          else if (document.activeElement !== this.element) this.#choose(undefined);
        }],
      },
    }, [[], []], this.#area);
    if (this.#plot.width !== size.width) this.#plot.setSize(size);
    this.#plot.setData([this.#times, this.#values]);
  }

  destroy() {
    this.#plot?.destroy();
  }
}

// What a picture means.

const isDown = (/** @type {Member} */ node) => node.failure?.kind === "silent" || (!node.report && node.down_for_sentinels > 0);
/** @param {Member[]} nodes @param {Shard} shard */
const isLost = (nodes, { primary, is_failed }) => is_failed || primary === null || isDown(nodes[primary]);

/** Why a primary takes no writes, as the code of their error. @param {Member} node */
const obstacle = (node) => (node.role === "primary" && !node.is_loading && node.report?.write_obstacle) || null;
/** @type {Record<string, string | undefined>} */
const OBSTACLES = {
  OOM: "The data has reached maxmemory, and nothing can be evicted.",
  MISCONF: "The server cannot write to its disk.",
  NOREPLICAS: "Too few replicas keep up, or the server has just restarted or stalled.",
  MASTERDOWN: "The server has no commit quorum.",
  LOADING: "The server is loading its data, or asking its sentinels.",
  BUSY: "A script has run for longer than busy-reply-threshold.",
  PAUSED: "CLIENT PAUSE or a handover holds them back.",
};

/** A word for a node's condition. @param {Member} node @returns {[string, Tone]} */
function condition(node) {
  if (isDown(node)) return ["down", "bad"];
  if (node.is_loading) return ["loading", "warn"];
  if (node.role === "primary") return ["primary", "lead"];
  if (node.role === "sentinel") return ["sentinel", !node.report ? "plain" : node.report.watch?.is_down ? "warn" : "good"];
  if (node.link?.state === "up") return ["replica", "good"];
  if (node.link?.state === "syncing") return ["full sync", "warn"];
  // Only the two ends of a link know its state.
  return node.report ? ["no link", "warn"] : [node.role === "unknown" ? "role unknown" : node.role, "plain"];
}

/** Why a node has no numbers, or lacks some. @param {Member} node */
function troubles(node) {
  const lines = (node.report?.refusals ?? []).map((refusal) => `Incomplete: ${refusal}.`);
  // That a node is down says enough of why it was not asked.
  if (node.failure && !(node.failure.kind === "unasked" && isDown(node))) {
    const lead = { silent: "No answer", refused: "No details", unasked: "Not asked" }[node.failure.kind];
    lines.push(`${lead}: ${node.failure.text}.`);
  }
  const code = obstacle(node);
  if (code) lines.push(`${code === "PAUSED" ? "Writes wait" : `Writes get ${code}`}. ${OBSTACLES[code] ?? ""}`);
  const archive = node.report?.archive;
  if (archive && !archive.has_archiver) lines.push("The archiver is gone: new writes are not archived.");
  else if (archive?.is_stalled) lines.push("The archive stalls: see the archiver's log.");
  if (node.down_for_sentinels > 0) lines.push(`Down for ${counted(node.down_for_sentinels, "sentinel")}.`);
  return lines.map((line) => make("p", node.failure && !isDown(node) ? "quiet" : "trouble", line));
}

/** How a server departs from the users and settings that its group shares. @param {Member[]} nodes @param {Drift} drift */
function departure(nodes, drift) {
  switch (drift.kind) {
    case "off":
      return `${drift.option} is off here, and on elsewhere.`;
    case "lags":
      return `The shared users and settings lag behind those of ${nodes[drift.other].address}.`;
    case "differs":
      return `The shared users and settings differ from those of ${nodes[drift.other].address}.`;
    case "shard":
      return `The shared users and settings differ from those of the shard of ${nodes[drift.other].address}.`;
    case "unapplied":
      return `${counted(drift.entries, "shared entry", "shared entries")} not applied: see SHARED LIST.`;
  }
}

/** @type {Record<Health["level"], Tone>} */
const LEVEL_TONES = { healthy: "good", "partly-known": "plain", degraded: "warn", critical: "bad" };

/** The server's verdict, which the tools give too. @param {Picture} picture @returns {[string, Tone]} */
const verdict = ({ health }) => [health.summary, LEVEL_TONES[health.level]];

/** The line for what a server remembers, and whether it is a sync. @param {string} address @param {Remembered} event
 * @returns {[Entry, boolean]} */
function recall(address, { at_ms, name, primary, down_ms, reason, bytes, took_ms }) {
  const other = primary ?? "an unknown server";
  const entry = (/** @type {Tone} */ tone, /** @type {string} */ text, detail = "") => ({ at_ms, tone, text: `${address} ${text}`, detail });
  switch (name) {
    case "promoted":
      return [entry("lead", "became the primary", `It followed ${other}${down_ms ? `, whose link had been down for ${duration(down_ms)}` : ""}.`), false];
    case "demoted":
      return [entry("warn", `became a replica of ${other}`), false];
    case "repointed":
      return [entry("plain", `now follows ${other}`), false];
    case "started":
      return [entry("plain", primary ? `started as a replica of ${primary}` : "started as a primary"), false];
    case "partial-sync":
      return [entry("good", "resumed", `Partial resync from the backlog of ${other}.`), true];
    case "full-sync": {
      const why = reason === "nodata" ? "it had nothing to resume from" : reason === "refused" ? "a partial resync was refused" : reason;
      return [entry("warn", `loaded ${size(bytes ?? 0)} in ${duration(took_ms ?? 0)}`, `Full sync from ${other}: ${why}.`), true];
    }
    default:
      return [entry("plain", name), false];
  }
}

/** The timeline and the syncs. They keep what a server has told, also after that server is gone. */
class Journal {
  /** @type {Map<string, Entry>} */ #timeline = new Map();
  /** @type {Map<string, Entry>} */ #syncs = new Map();
  /** @type {Map<string, Member>} */ #before = new Map();

  /** @param {Picture} picture */
  add({ nodes, at_ms }) {
    for (const node of nodes) {
      for (const event of node.report?.events ?? []) {
        const [entry, isSync] = recall(node.address, event);
        // A server may be shown under another address later, so its address is no part of the key.
        (isSync ? this.#syncs : this.#timeline).set(`${event.at_ms} ${event.name} ${event.primary} ${node.report?.run_id}`, entry);
      }
      const before = this.#before.get(node.address);
      const note = (/** @type {Tone} */ tone, /** @type {string} */ text) =>
        this.#timeline.set(`${at_ms} ${node.address} ${text}`, { at_ms, tone, text: `${node.address} ${text}`, detail: "" });
      if (before && !isDown(before) && isDown(node)) note("bad", "stopped answering");
      if (before && isDown(before) && node.report) note("good", "answers again");
      // Servers of other makers remember nothing.
      if (before?.report && node.report?.events.length === 0 && before.role !== node.role) note("lead", `became a ${node.role}`);
    }
    this.#before = new Map(nodes.map((node) => [node.address, node]));
    Journal.#show(part("timeline"), this.#timeline, "No server remembers a change of its role.");
    Journal.#show(part("syncs"), this.#syncs, "No server remembers a sync.");
  }

  /** @param {Element} list @param {Map<string, Entry>} entries @param {string} empty */
  static #show(list, entries, empty) {
    const sorted = [...entries].sort(([, a], [, b]) => b.at_ms - a.at_ms);
    for (const [key] of sorted.splice(ENTRIES_MAX)) entries.delete(key);
    const lines = sorted.map(([, { at_ms, tone, text, detail }]) =>
      make("li", tone, make("time", "quiet", clock(at_ms)), make("span", "dot"), make("div", "", text, detail && make("p", "quiet", detail))));
    fill(list, lines.length > 0 ? lines : [make("li", "empty quiet", empty)]);
  }
}

// Drawing a picture.

/** Neighbours get hues that are far apart. None is red or green, which tell of health. @param {number} shard */
const shardColor = (shard) => `oklch(${shard % 2 ? 74 : 60}% 0.13 ${195 + ((60 + shard * 87) % 140)})`;

/** @param {Member} node @param {(Node | false)[]} more */
function heading(node, ...more) {
  const [word, tone] = condition(node);
  return make("p", "head", make("span", "address", node.address), make("span", `tag ${tone}`, word), ...more,
    node.is_own && make("span", "tag plain", "this one"));
}

/** What a replica has done with the reads of its primary-port. @param {Told} report */
function reads({ local_reads, relayed_reads }) {
  const relayed = relayed_reads.reduce((sum, { reads }) => sum + reads, 0);
  const reasons = relayed_reads.map(({ reason, reads }) => `${reason} ${count(reads)}`);
  return `reads: ${count(local_reads)} local, ${count(relayed)} relayed${relayed > 0 ? ` (${reasons.join(", ")})` : ""}`;
}

/** A server in the tree. */
class Row {
  #ops = new Chart("commands/s", "--ops", 10);
  #memory = new Chart("memory", "--memory", 1);
  #lag = new Chart("lag", "--lag", 20);
  charts = [this.#ops, this.#memory, this.#lag];
  #branches = make("div", "branches");
  #about = make("div", "about");
  #card = make("div", "", this.#about, make("div", "charts", ...this.charts.map((chart) => chart.element)));
  element = make("li", "", this.#branches, this.#card);

  /** @param {Picture} picture @param {number} at @param {boolean[]} passes for each level above, whether its branch leads further down */
  update(picture, at, passes) {
    const { nodes, shards } = picture;
    const node = nodes[at];
    const { report, link } = node;
    const [, tone] = condition(node);
    const joins = link?.state === "down" && tone !== "plain" ? "joins broken" : "joins";
    fill(this.#branches, passes.map((goesOn, level) => make("span", `${goesOn ? "passes" : ""} ${level === passes.length - 1 ? joins : ""}`)));
    Object.assign(this.element, { className: passes.length > 0 ? "server" : "server root", ariaLevel: String(passes.length + 1) });
    this.#card.className = `panel card ${tone}`;

    const facts = [];
    if (link) facts.push(`follows ${nodes[link.primary].address}`);
    if (report) facts.push(counted(report.keys, "key"), `${report.product} ${report.version}`);
    if (report && !["", "off"].includes(report.quorum_state)) facts.push(`${report.quorum_state}, epoch ${report.quorum_epoch}`);
    if (report?.shared_entries) facts.push(counted(report.shared_entries, "shared entry", "shared entries"));
    if (link && report && (report.local_reads > 0 || report.relayed_reads.length > 0)) facts.push(reads(report));
    if (report?.archive) {
      const { lag_ms, lag_bytes } = report.archive;
      facts.push(lag_bytes === null ? `nothing archived for ${duration(lag_ms)}` : `archive ${duration(lag_ms)} and ${size(lag_bytes)} behind`);
    }
    const drifts = picture.drifts.filter((drift) => drift.node === at).map((drift) => make("p", "trouble", departure(nodes, drift)));
    const shard = shards.findIndex(({ primary }) => primary === at);
    const swatch = shard >= 0 && make("span", "swatch");
    if (swatch) {
      const { slots } = shards[shard];
      const ranges = slots.slice(0, 4).map(([first, last]) => (first === last ? first : `${first}–${last}`));
      swatch.style.background = shardColor(shard);
      facts.unshift(`${slots.reduce((sum, [first, last]) => sum + last - first + 1, 0)} slots: ${ranges.join(", ")}${slots.length > 4 ? ", …" : ""}`);
    }
    if (report?.shard) facts.unshift(`shard ${report.shard}`);
    fill(this.#about, [heading(node, node.is_voter && make("span", "tag plain", "voter"), swatch), make("p", "quiet", facts.join(" · ")),
      ...troubles(node), ...drifts]);

    this.#ops.add(picture, report?.ops_per_s ?? null, count);
    this.#memory.add(picture, report?.memory_bytes ?? null, size);
    // Redis's primaries tell a replica's lag only in bytes.
    this.#lag.add(picture, link?.lag_ms ?? link?.lag_bytes ?? null, link?.lag_ms === null ? size : duration);
    this.#lag.element.style.visibility = link ? "" : "hidden";
  }
}

/** The rows by address, in the order in which they are shown. @type {Map<string, Row>} */
let rows = new Map();
const journal = new Journal();

function drawCharts() {
  for (const row of [...rows.values()].slice(0, CHARTED_MAX)) for (const chart of row.charts) chart.draw();
}

/** @param {Picture} picture */
function showServers(picture) {
  const old = rows;
  rows = new Map();
  for (const tree of picture.trees) {
    tree.forEach(([at, depth], place) => {
      const { address } = picture.nodes[at];
      const goesOn = (/** @type {number} */ level) => tree.slice(place + 1).find(([, own]) => own <= level)?.[1] === level;
      const row = old.get(address) ?? new Row();
      row.update(picture, at, Array.from({ length: Math.min(depth, DEPTH_MAX) }, (_, above) => goesOn(above + 1)));
      old.delete(address);
      rows.set(address, row);
    });
  }
  for (const row of old.values()) {
    row.element.remove();
    for (const chart of row.charts) chart.destroy();
  }
  const [list, focused] = [part("servers"), document.activeElement];
  [...rows.values()].forEach(({ element }, at) => {
    if (list.children[at] !== element) list.insertBefore(element, list.children[at] ?? null);
  });
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
  drawCharts();
}

/** The verdict in sentences, and each finding with its cure. @param {Picture} picture */
function showHealth({ health, nodes }) {
  write(part("headline"), health.headline);
  fill(part("findings"), health.findings.map(({ severity, nodes: about, reason, cure }) => {
    const addresses = about.slice(0, NAMED_MAX).map((at) => nodes[at].address).join(", ") + (about.length > NAMED_MAX ? ", …" : "");
    return make("li", `panel ${severity === "critical" ? "bad" : "warn"}`,
      make("p", "trouble", addresses ? `${addresses}: ${reason}` : reason), make("p", "quiet", cure));
  }));
}

/** @param {Picture} picture */
function showTotals({ nodes }) {
  const servers = nodes.filter((node) => node.role !== "sentinel");
  const sum = (/** @type {Member[]} */ some, /** @type {(report: Told) => number} */ read, format = count) => {
    const values = some.flatMap(({ report }) => (report ? [read(report)] : []));
    return values.length > 0 ? format(values.reduce((a, b) => a + b)) : "–";
  };
  const worst = (/** @type {"lag_ms" | "lag_bytes"} */ field) => Math.max(-1, ...nodes.map(({ link }) => link?.[field] ?? -1));
  const primaries = servers.filter((node) => node.role === "primary" && !node.is_loading);
  const totals = [
    ["Commands/s on primaries", sum(primaries, (report) => report.ops_per_s)],
    ["Keys on primaries", sum(primaries, (report) => report.keys)],
    ["Memory of all servers", sum(servers, (report) => report.memory_bytes, size)],
    ["Highest lag", worst("lag_ms") >= 0 ? duration(worst("lag_ms")) : worst("lag_bytes") >= 0 ? size(worst("lag_bytes")) : "–"],
  ];
  fill(part("totals"), totals.map(([name, value]) => make("div", "panel", make("dt", "quiet", name), make("dd", "", value))));
}

/** @param {Picture} picture */
function showSlots({ shards, nodes, is_cluster }) {
  let owned = 0;
  const spans = shards.flatMap(({ slots, primary }, shard) => slots.map(([first, last]) => {
    const span = make("span", "");
    owned += last - first + 1;
    span.title = `${first}–${last}: ${primary === null ? "no address" : nodes[primary].address}`;
    Object.assign(span.style, { left: `${(100 * first) / SLOTS}%`, width: `${(100 * (last - first + 1)) / SLOTS}%` });
    Object.assign(span.style, { background: shardColor(shard), opacity: isLost(nodes, shards[shard]) ? "0.35" : "" });
    return span;
  }));
  fill(part("slots"), spans);
  part("slots").ariaLabel = `${owned} of ${SLOTS} slots in ${counted(shards.length, "shard")}`;
  part("slots-section").hidden = !is_cluster;
}

/** @param {Picture} picture */
function showSentinels({ nodes }) {
  const cards = nodes.filter((node) => node.role === "sentinel").map((node) => {
    const watch = node.report?.watch;
    const view = watch ? `finds ${watch.primary} ${watch.is_down ? "down" : "up"} · quorum ${watch.quorum}` : node.report && "does not watch this group";
    return make("li", `panel card ${condition(node)[1]}`, heading(node), view && make("p", "quiet", view), ...troubles(node));
  });
  fill(part("sentinels"), cards);
  part("sentinels-section").hidden = cards.length === 0;
}

/** @param {Picture} picture */
function showNotes({ nodes, is_truncated }) {
  const groups = nodes.find((node) => node.is_own)?.report?.watched_groups ?? 0;
  const notes = [
    nodes.some((node) => node.role !== "sentinel" && node.failure?.kind === "refused") &&
      "Servers are asked with masteruser and masterauth, or with a sentinel's auth-user and auth-pass. That user needs +info.",
    nodes.some((node) => node.role === "sentinel" && node.failure?.kind === "refused") &&
      "Sentinels are asked with sentinel-hint-user and sentinel-hint-pass. That user needs +info and +sentinel.",
    nodes.some((node) => node.failure?.kind === "unasked" && !isDown(node)) &&
      "A replica is asked if it has logged in as this server's masteruser, and a sentinel if it has introduced itself or is in sentinel-hint.",
    groups > 1 && `This sentinel watches ${groups} groups and shows the first. Each server shows its own.`,
    is_truncated && "The group names more nodes than are shown.",
  ];
  fill(part("notes"), notes.flatMap((note) => (note ? [make("li", "", note)] : [])));
}

/** @param {[string, Tone]} verdict */
function showVerdict([text, tone]) {
  write(part("verdict"), text);
  part("verdict").className = `pill ${tone}`;
}

/** @param {Picture} picture */
function show(picture) {
  const name = picture.name ?? (picture.is_cluster ? "Cluster" : "Rekindle");
  document.title = `${verdict(picture)[0]} · ${name}`;
  write(part("title"), name);
  write(part("subtitle"), `Seen from ${picture.nodes.find((node) => node.is_own)?.address} at ${clock(picture.at_ms)}`);
  part("picture").hidden = false;
  for (const draw of [showHealth, showTotals, showSlots, showServers, showSentinels, showNotes]) draw(picture);
  journal.add(picture);
}

// Asking the server.

/** The last picture, and when it came by this page's clock. @type {{picture: Picture, came_ms: number} | undefined} */
let last;
/** @type {number | undefined} */
let timer;
/** The number of the latest request. The answers to earlier ones are dropped. */
let turn = 0;
let token = "";

/** Keeps the token across a reload of this tab, where the browser allows that. @param {string} [value] */
function rememberToken(value) {
  token = value ?? token;
  try {
    if (value === undefined) token = sessionStorage.getItem(TOKEN_KEY) ?? "";
    else sessionStorage.setItem(TOKEN_KEY, value);
  } catch {
    // The token then lasts as long as the page.
  }
}

/** @param {string} text empty if there is none */
function showProblem(text) {
  write(part("problem"), text);
  part("problem").hidden = !text;
  part("picture").classList.toggle("stale", Boolean(text));
  if (!text) return;
  showVerdict(["Not connected", "bad"]);
  document.title = "Not connected · Rekindle";
}

function askForToken() {
  showProblem(token && "The server refuses this token.");
  showVerdict(["Locked", "plain"]);
  rememberToken("");
  [part("picture").hidden, part("login").hidden, last] = [true, false, undefined];
  part("token").focus();
}

/** @param {Picture} picture */
function take(picture) {
  if (picture.at_ms !== last?.picture.at_ms) {
    last = { picture, came_ms: performance.now() };
    show(picture);
  }
  if (performance.now() - last.came_ms > picture.period_ms + PATIENCE_MS) return showProblem("The server's event loop does not answer.");
  showProblem("");
  showVerdict(verdict(picture));
}

async function poll() {
  clearTimeout(timer);
  const own = ++turn;
  // A page that nobody sees costs the group nothing.
  if (document.hidden || part("pause").ariaPressed === "true" || !part("login").hidden) return;
  const began_ms = performance.now();
  let wait_ms = POLL_MS;
  try {
    // A header holds bytes, and the server has the token as UTF-8.
    const headers = token ? { Authorization: `Bearer ${String.fromCharCode(...new TextEncoder().encode(token))}` } : undefined;
    const response = await fetch("topology", { headers, signal: AbortSignal.timeout(PATIENCE_MS) });
    const body = await response.text();
    if (own !== turn) return;
    if (response.status === 401) return askForToken();
    if (response.status === 200) take(JSON.parse(body));
    else if (response.status === 202) wait_ms = FIRST_POLL_MS;
    else showProblem(`The server answers ${response.status}: ${body.slice(0, 200)}`);
  } catch (error) {
    if (own !== turn) return;
    showProblem(`No picture from the server (${error instanceof Error ? error.message : error}). The page keeps trying; any other node shows the group too.`);
  }
  timer = setTimeout(poll, began_ms + wait_ms - performance.now());
}

part("login").addEventListener("submit", (event) => {
  const input = /** @type {HTMLInputElement} */ (part("token"));
  event.preventDefault();
  rememberToken(input.value.trim());
  [input.value, part("login").hidden] = ["", true];
  poll();
});
part("pause").addEventListener("click", () => {
  const isPaused = part("pause").ariaPressed !== "true";
  part("pause").ariaPressed = String(isPaused);
  if (isPaused) showVerdict(["Paused", "plain"]);
  poll();
});
document.addEventListener("visibilitychange", poll);
addEventListener("resize", drawCharts);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", drawCharts);
rememberToken();
poll();
