// Draws the report from the JSON in #data. User-supplied text reaches the page only as text
// nodes and on canvases.
(() => {
  "use strict";
  const byId = (id) => document.getElementById(id);
  const data = JSON.parse(byId("data").textContent);
  const topics = data.topics ?? [];
  const MINUTE = 60e3, DAY = 864e5, BARS = 12, LOGS = 24;

  const count = (n) => n.toLocaleString("en-US", { maximumFractionDigits: n < 1 ? 4 : 1 });
  const color = (name) => getComputedStyle(document.documentElement).getPropertyValue("--" + name);
  const short = (text) => (text.length > 20 ? text.slice(0, 10) + "…" + text.slice(-9) : text);
  const sum = (list, of) => list.reduce((total, item) => total + of(item), 0);
  const largest = (list, of) => [...list].sort((a, b) => of(b) - of(a));
  const isTime = (ms) => ms >= 0 && ms < 253402300800000;
  const time = (ms) => (isTime(ms) ? new Date(ms).toISOString().slice(0, 19).replace("T", " ") : "–");

  function size(n) {
    const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    for (; n >= 1024 && units.length > 1; n /= 1024) units.shift();
    return count(n) + " " + units[0];
  }

  function element(tag, properties, ...children) {
    const made = Object.assign(document.createElement(tag), properties);
    for (const child of children.flat()) made.append(child);
    return made;
  }

  const hint = (id, text) => byId(id).append(element("p", { className: "hint" }, text));

  // reset empties a card and reports whether there is anything to show in it.
  function reset(id, rows, otherwise) {
    const card = byId(id);
    card.querySelectorAll("canvas").forEach((canvas) => Chart.getChart(canvas).destroy());
    card.replaceChildren(card.firstElementChild);
    if (!rows.length) hint(id, otherwise);
    return rows.length > 0;
  }

  function tiles(id, figures) {
    byId(id).replaceChildren(...figures.map(([name, n, format = count]) =>
      element("div", {}, element("dt", {}, name), element("dd", { title: n }, format(n)))));
  }

  // A column is [title, what to show of a row, class].
  function table(id, rows, otherwise, columns) {
    if (!reset(id, rows, otherwise)) return;
    const line = (tag, text) => element("tr", {}, columns.map((c) => element(tag, { className: c[2] ?? "" }, text(c))));
    byId(id).append(element("div", { className: "scroll", tabIndex: 0 }, element("table", {},
      element("thead", {}, line("th", (c) => c[0])),
      element("tbody", {}, rows.map((row) => line("td", (c) => c[1](row)))))));
    if (rows.length > 11) hint(id, `${count(rows.length)} rows.`);
  }

  function chart(id, height, type, content, options, tooltip, legend = content.datasets.length > 1) {
    const canvas = element("canvas", { role: "img", ariaLabel: byId(id).firstElementChild.textContent });
    byId(id).append(element("div", { className: "chart", style: `height: ${height}px` }, canvas));
    const plugins = { legend: { display: legend, position: "bottom", labels: { boxWidth: 12 } }, tooltip: { callbacks: tooltip } };
    new Chart(canvas, { type, data: content, options: { animation: false, maintainAspectRatio: false, plugins, ...options } });
  }

  function numberAxis(format, most) {
    const ticks = { maxRotation: 0, autoSkipPadding: 16, callback: (n) => format(n) };
    if (format === size) ticks.stepSize = 2 ** Math.ceil(Math.log2(Math.max(most / 5, 1)));
    if (most >= 1) ticks.precision = 0;
    return { type: "linear", beginAtZero: true, ticks };
  }

  const nameAxis = () => ({
    type: "category", grid: { display: false },
    ticks: { autoSkip: false, callback(i) { return short(this.getLabelForValue(i)); } },
  });

  function timeAxis(times) {
    const first = times.reduce((a, b) => Math.min(a, b)), last = times.reduce((a, b) => Math.max(a, b));
    const least = (last - first) / 4;
    const stepSize = [1, 2, 5, 15, 30, 60, 180, 360, 720].map((n) => n * MINUTE).find((n) => n >= least) ?? Math.ceil(least / DAY) * DAY;
    const callback = (ms) => (stepSize < DAY ? [time(ms).slice(11, 16), time(ms).slice(5, 10)] : time(ms).slice(0, 10));
    return {
      type: "linear", offset: false, grid: { offset: false }, ticks: { stepSize, maxRotation: 0, callback },
      min: Math.floor(first / stepSize) * stepSize, max: Math.floor(last / stepSize + 1) * stepSize,
    };
  }

  // bars draws a row of bars for each named row. A series is [title, colour, value of a row].
  function bars(id, rows, otherwise, format, series, { stacked = false, limit = BARS } = {}) {
    if (!reset(id, rows, otherwise)) return;
    const shown = rows.slice(0, limit);
    const datasets = series.map(([label, tint, of]) => ({ label, data: shown.map(of), backgroundColor: color(tint), maxBarThickness: 20 }));
    const most = Math.max(...shown.flatMap((row) => (stacked ? sum(series, (s) => s[2](row)) : series.map((s) => s[2](row)))));
    chart(id, 75 + 26 * shown.length, "bar", { labels: shown.map((row) => row.name), datasets },
      { indexAxis: "y", scales: { x: { ...numberAxis(format, most), stacked }, y: { ...nameAxis(), stacked } } },
      { label: (item) => `${item.dataset.label}: ${format(item.raw)}` });
    if (rows.length > limit) hint(id, `The first ${limit} of ${count(rows.length)}.`);
  }

  // A wrong clock must not squeeze all other times into one pixel.
  const plausible = (ms) => ms >= 0 && ms <= data.made_ms + DAY;

  function line(id, points, format) {
    if (!reset(id, points, "No record has a time in the past.")) return;
    const dataset = { data: points, stepped: true, fill: true, pointRadius: 0, borderWidth: 1.5, borderColor: color("blue"), backgroundColor: color("blue") + "33" };
    chart(id, 220, "line", { datasets: [dataset] }, {
      interaction: { mode: "nearest", axis: "x", intersect: false },
      scales: { x: timeAxis(points.map((p) => p.x)), y: numberAxis(format, Math.max(...points.map((p) => p.y))) },
    }, { title: ([item]) => time(item.raw.x), label: (item) => format(item.raw.y) });
  }

  function drawTimeline(scan) {
    const periods = scan.timeline.filter((p) => plausible(p.start_ms)), rate = [], stored = [];
    let bytes = 0;
    periods.forEach((p, i) => {
      const x = p.start_ms, end = x + scan.period_minutes * MINUTE;
      if (i === 0) rate.push({ x, y: 0 });
      rate.push({ x, y: p.records / scan.period_minutes });
      if (periods[i + 1]?.start_ms !== end) rate.push({ x: end, y: 0 });
      bytes += p.bytes;
      stored.push({ x, y: bytes }, { x: end, y: bytes });
    });
    line("rate", rate, count);
    line("accumulated", stored, size);
    const future = sum(scan.timeline, (p) => (plausible(p.start_ms) ? 0 : p.records));
    if (scan.period_minutes > 1) hint("rate", `Averages over ${count(scan.period_minutes)} minutes.`);
    if (future) hint("rate", `Left out for a time in the future: ${count(future)}.`);
  }

  function drawSegments(id, logs, span, axis) {
    const segments = logs.flatMap((log) => log.segments.filter((s) => s.size && span(s)).map((s) => ({ ...s, x: span(s), y: log.name })));
    if (!reset(id, segments, "No segment to show.")) return;
    const datasets = Object.entries({ offloaded: "violet", "local and remote": "teal", sealed: "blue", clean: "green", "partly clean": "red", dirty: "amber", active: "grey" })
      .map(([label, tint]) => ({
        label, data: segments.filter((s) => s.state === label), grouped: false, minBarLength: 4, maxBarThickness: 18,
        backgroundColor: color(tint), borderColor: color("card"), borderWidth: { right: 1 }, borderSkipped: false,
      })).filter((set) => set.data.length);
    chart(id, 95 + 20 * logs.length, "bar", { labels: logs.map((log) => log.name), datasets },
      { indexAxis: "y", scales: { x: axis(segments.flatMap((s) => s.x)), y: nameAxis() } },
      { label: ({ raw: s }) => [`${size(s.size)}, offsets ${s.base} to ${s.next - 1}`, "from " + time(s.first_ms), "to " + time(s.last_ms)] }, true);
  }

  function drawDetails() {
    const topic = topics[byId("topic").value], { scan, records } = topic ?? data.total;
    tiles("details", [["Records", records], ["Distinct keys (estimate)", scan.distinct_keys], ["Tombstones", scan.tombstones], ["Times out of order", scan.out_of_order]]);
    drawTimeline(scan);

    const all = topic?.logs ?? largest(topics.flatMap((t) => t.logs), (log) => sum(log.segments, (s) => s.size));
    const inOrder = (a, b) => a.name.localeCompare(b.name, "en", { numeric: true });
    const logs = all.slice(0, topic ? 10 * LOGS : LOGS).sort(inOrder), clamp = (ms) => Math.min(ms, data.made_ms + DAY);
    drawSegments("offsets", logs, (s) => [s.base, s.next], () => ({ ...numberAxis(count, 1), beginAtZero: false }));
    drawSegments("times", logs, (s) => s.last_ms >= 0 && [clamp(s.first_ms < 0 ? s.last_ms : s.first_ms), clamp(s.last_ms)], timeAxis);
    if (all.length > logs.length) hint("offsets", `${logs.length} of ${count(all.length)} partitions.` + (topic ? "" : " Choose a topic to see the others."));

    bars("batches", scan.batch_bytes.map((b) => ({ ...b, name: `${size(b.from)} – ${size(b.to + 1)}` })), "No batches.", count,
      [["batches", "blue", (b) => b.count]], { limit: 32 });
    const saved = (c) => Math.round(100 - (100 * c.stored_bytes) / c.uncompressed_bytes);
    bars("codecs", scan.compression.map((c) => ({ ...c, name: c.codec === "none" ? "none" : `${c.codec} saves ${saved(c)}%` })), "No batches.", size,
      [["uncompressed", "grey", (c) => c.uncompressed_bytes], ["stored", "blue", (c) => c.stored_bytes]]);

    const atLeast = (k) => (k.exact ? "" : "≥ ");
    const columns = [["Key", (k) => k.key, "text"], ["Size", (k) => atLeast(k) + size(k.bytes)], ["Records", (k) => atLeast(k) + count(k.records)], ["Topic", (k) => k.topic]];
    if (scan.heaviest_keys.some((k) => "last_value" in k)) columns.push(["Last value", (k) => k.last_value ?? "(tombstone)", "text long"]);
    table("keys", scan.heaviest_keys, "No record has a key.", columns);
  }

  function drawDisk() {
    const { total } = data;
    const tiered = (...parts) => (total.offloaded_size ? parts : []), offloaded = (t) => t.offloaded_size ?? 0;
    tiles("totals", [["Size", total.size, size], ...tiered(["Offloaded", total.offloaded_size, size]), ["Records", total.records], ["Topics", topics.length], ["Partitions", total.partitions],
      ["Segments", total.segments], ["Last hour", sum(topics, (t) => t.last_hour), size],
      ...(data.free ?? []).map((f, _, all) => [all.length > 1 ? `Free in ${short(f.directory)}` : "Free on disk", f.bytes, size])]);
    bars("sizes", largest(topics, (t) => t.size + offloaded(t)), "No topics.", size,
      [[total.offloaded_size ? "local" : "size", "blue", (t) => t.size], ...tiered(["offloaded", "violet", offloaded])], { stacked: true });
    bars("growth", largest(topics.filter((t) => t.last_hour + t.per_hour), (t) => t.last_hour + t.per_hour), "Nothing was written in the last day.", size,
      [["last hour", "blue", (t) => t.last_hour], ["per hour, last day", "grey", (t) => t.per_hour]]);
    hint("growth", `Counted back from ${time(data.until_ms)}.`);
    table("topics", topics, "No topics.", [["Topic", (t) => t.name, "text"], ["Size", (t) => size(t.size)], ...tiered(["Offloaded", (t) => size(offloaded(t))]),
      ["Records", (t) => count(t.records)], ["Partitions", (t) => count(t.partitions)], ["Per hour", (t) => size(t.per_hour)], ["Retention", (t) => t.retention], ["Freed in 24 h", (t) => size(t.due_in_24h)]]);
    if (topics.some((t) => t.retention.includes("?"))) hint("topics", "? marks a retention that is assumed, because the directory does not say it.");
    for (const t of topics.filter((t) => t.held)) hint("topics", `Held up: ${t.held}.`);

    const bytesIn = (...states) => (t) => sum(t.logs.flatMap((log) => log.segments), (s) => (states.includes(s.state) ? s.size : 0));
    bars("compaction", topics.filter((t) => t.retention.includes("compact") || t.clean_size), "No topic is compacted.", size,
      [["clean", "green", bytesIn("clean")], ["dirty", "amber", bytesIn("dirty", "partly clean", "sealed")], ["active segment", "grey", bytesIn("active")]], { stacked: true });
  }

  function drawConsumers() {
    const lags = largest(data.lags ?? [], (l) => l.lag), groups = new Map(), none = "No group has committed an offset here.";
    for (const l of lags) groups.set(l.group, { name: l.group, lag: l.lag + (groups.get(l.group)?.lag ?? 0) });
    bars("lag", largest(groups.values(), (g) => g.lag), none, count, [["lag", "amber", (g) => g.lag]]);
    table("lags", lags, none, [["Group", (l) => l.group, "text"], ["Topic", (l) => l.topic], ["Lag", (l) => count(l.lag)], ["Behind since", (l) => time(l.since_ms)]]);
    table("transactions", data.transactions ?? [], "No transaction is open.", [["Partition", (t) => t.log, "text"], ["Status", (t) => t.status],
      ["Transactional id", (t) => t.id || "–"], ["Producer", (t) => t.producer], ["First offset", (t) => t.first_offset], ["Last write", (t) => time(t.last_write_ms)]]);
  }

  function draw(dark) {
    document.documentElement.classList.toggle("dark", dark);
    Chart.defaults.color = color("hint");
    Chart.defaults.borderColor = color("line");
    drawDisk();
    drawConsumers();
    drawDetails();
  }

  const system = matchMedia("(prefers-color-scheme: dark)");
  byId("made").textContent = `logtool report of ${time(data.made_ms)}. All times are UTC.`;
  topics.forEach((t, i) => byId("topic").add(new Option(t.name, i)));
  byId("topic").addEventListener("change", drawDetails);
  byId("theme").addEventListener("click", () => draw(!document.documentElement.classList.contains("dark")));
  system.addEventListener("change", () => draw(system.matches));
  draw(system.matches);
})();
