// Drives the console in headless Chromium; .ci/steps/report runs it.
// Arguments: logtool, a directory that Kafka wrote, and an empty directory for data and screenshots.
const assert = require("node:assert/strict");
const { execFileSync, spawn } = require("node:child_process");
const fs = require("node:fs");
const net = require("node:net");
const path = require("node:path");
const readline = require("node:readline");
const { chromium } = require("playwright-core");

const [logtool, kafkaData, out] = process.argv.slice(2).map((arg) => path.resolve(arg));
const axe = fs.readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
const markup = `"'></textarea></script><img src=x onerror=alert(1)>`;
const largest = "9223372036854775807";
const binary = Buffer.from([0xff, 0xfe, 0x00, 0x3c]);
const mebibyte = Buffer.alloc(1 << 20, "0123456789abcdef");
const children = [];

const run = (args, input) => execFileSync(logtool, args, { input, encoding: "utf8", maxBuffer: 1 << 26 });

// start returns the first line of a command that serves.
async function start(...args) {
  const child = spawn(logtool, [...args, "-o", "json", "-q"], { stdio: ["ignore", "pipe", "inherit"], cwd: out });
  children.push(child);
  for await (const line of readline.createInterface({ input: child.stdout })) return JSON.parse(line);
  throw new Error(`logtool ${args[0]} has ended`);
}

function fill(broker) {
  const append = (topic, records, ...flags) =>
    run(["append", `${broker}/${topic}`, "--input", "json", "-q", ...flags], records.map((r) => JSON.stringify(r)).join("\n"));
  const topic = (name, partitions, ...settings) =>
    run(["topics", "create", `${broker}/${name}`, "--partitions", `${partitions}`, ...settings.flatMap((s) => ["--set", s])]);
  const items = ["tea", "coffee", "sandwich", "orange juice"];
  const orders = (n) => Array.from({ length: n }, (_, i) => ({
    key: `customer-${(i * 7919) % 1000}`, time: new Date(Date.now() - (n - i) * 500).toISOString(),
    value: JSON.stringify({ order: i, item: items[i % 4], cents: 150 + ((i * 37) % 400) }),
  }));
  topic("orders", 3, "segment.bytes=1048576", "remote.storage.enable=true", "local.retention.bytes=2200000");
  append("orders", orders(300_000), "--batch", "20");
  topic("payments", 1, "segment.bytes=1048576");
  append("payments", orders(70_000), "--batch", "20");
  topic("users", 1, "cleanup.policy=compact");
  append("users", orders(1000));
  topic("worst", 1, "max.message.bytes=2000000");
  append("worst", [
    { key: markup, value: markup, headers: [{ key: markup, value: markup }, { key: markup, value: null }] },
    { key: largest, value: `{"id":${largest},"b":1.10,"a":"${"<b>"}"}` },
    { key_base64: binary.toString("base64"), value_base64: binary.toString("base64") },
    { key: "tombstone", value: null },
    { key: "empty", value: "" },
    { key: "large", value: mebibyte.toString() },
    { key: "lines", value: "\nfirst\r\nsecond\n" },
  ], "--batch", "1");
  const commit = (group, topic, partition, offset) => run(["offsets", "set", broker, group, topic, `${partition}`, "--offset", `${offset}`, "-q"]);
  for (const p of [0, 1, 2]) commit("billing", "orders", p, 91_000 - 4000 * p);
  for (const p of [0, 1, 2]) commit("analytics", "orders", p, 30_000 + 9000 * p);
  commit("billing", "payments", 0, 64_000);
  commit(markup, "worst", 0, 2);
  commit("..", "worst", 0, 7);
  run(["offsets", "reset", broker, "--group", "workers", "--share", "--topic", "payments", "--to-offset", "41500", "--yes", "-q"]);
}

// Visitor is a browser tab that fails on any error, dialog or request to another host.
class Visitor {
  static async open(browser, base, options) {
    const page = await browser.newPage({ viewport: { width: 1360, height: 900 }, ...options });
    const v = Object.assign(new Visitor(), { page, base, trouble: [] });
    page.setDefaultTimeout(120e3);
    page.on("console", (m) => m.type() === "error" && !/status of 4/.test(m.text()) && v.trouble.push(m.text()));
    page.on("pageerror", (error) => v.trouble.push(error.stack));
    page.on("dialog", (dialog) => v.trouble.push("a dialog") && dialog.dismiss());
    page.on("request", (request) => request.url().startsWith(v.base) || v.trouble.push(request.url()));
    return v;
  }

  async go(url) {
    const response = await this.page.goto(this.base + url);
    assert.equal(response.status(), 200, `${url}: ${await this.text()}`);
    await this.page.locator("#counting p").waitFor({ state: "detached" });
  }

  // check tests the page as it is now.
  async check(name) {
    await this.page.evaluate(axe);
    const { violations } = await this.page.evaluate(() => axe.run({ resultTypes: ["violations"] }));
    assert.deepEqual(violations.map((v) => [v.id, v.nodes[0].html, v.nodes[0].failureSummary]), [], name);
    assert.ok(await this.page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is too wide`);
    assert.equal(await this.page.locator("main img, main script, main b").count(), 0, `${name} has markup of a record`);
    assert.deepEqual(this.trouble, [], name);
    if (process.env.REPORT_DIR) await this.page.screenshot({ path: path.join(process.env.REPORT_DIR, `${name}.png`) });
  }

  text(selector = "main") { return this.page.locator(selector).first().innerText(); }
  label(name) { return this.page.getByLabel(name, { exact: true }); }

  async press(role, name) {
    await Promise.all([this.page.waitForEvent("load"), this.page.getByRole(role, { name, exact: true }).first().press("Enter")]);
  }

  async download(name) {
    const [download] = await Promise.all([this.page.waitForEvent("download"), this.page.getByRole("link", { name }).click()]);
    return fs.readFileSync(await download.path());
  }
}

const pages = {
  topics: "topics", records: "topics/orders", worst: "topics/worst", partitions: "topics/orders/partitions", settings: "topics/orders/settings",
  record: "topics/worst/0/0", send: "topics/worst/send?partition=0&offset=0", "new-topic": "new-topic", groups: "groups",
  group: "groups/billing?reset=shift&to=-1000", storage: "storage", lookup: "storage/payments/0?find=41500", segment: "storage/users/0/0",
  backup: "backup", health: "health",
};

async function checkAllPages(browser, base) {
  for (const [look, options] of Object.entries({ light: {}, dark: { colorScheme: "dark", viewport: { width: 390, height: 800 } } })) {
    const v = await Visitor.open(browser, base, options);
    for (const [name, url] of Object.entries(pages)) {
      await v.go(url);
      await v.check(`${name}-${look}`);
    }
    await v.page.close();
  }
}

async function checkRecords(v, broker) {
  await v.go("topics/worst");
  const values = await v.page.locator("#records .value").allInnerTexts();
  assert.deepEqual(values.slice(2, 5).map((s) => s.trim()), ["empty", "tombstone", "binary fffe003c"]);
  assert.equal(values[6].trim(), markup);
  await v.go("topics/worst/0/1");
  assert.equal(await v.text("pre[aria-label=Value]"), `{\n  "id": ${largest},\n  "b": 1.10,\n  "a": "<b>"\n}`);
  await v.go("topics/worst/0/2");
  assert.deepEqual(await v.download("Download Key"), binary);
  await v.go("topics/worst/0/5");
  assert.match(await v.text(), /only the beginning/);
  assert.ok(mebibyte.equals(await v.download("Download Value")));

  const stored = () => run(["cat", `${broker}/worst`, "-o", "json"]).trim().split("\n").map(JSON.parse).map((r) => ({ ...r, offset: 0, time: 0 }));
  const before = stored();
  for (const offset of before.keys()) {
    await v.go(`topics/worst/0/${offset}`);
    await v.press("link", "Send again");
    await v.press("button", "Send");
    assert.match(await v.text(), /The record was sent/);
  }
  assert.deepEqual(stored(), [...before, ...before]);
}

async function checkSearchAndFollow(v, broker) {
  await v.go("topics/orders");
  await v.label("Search").fill('"order":7,');
  await v.press("button", "Show");
  await v.page.getByText("Searched 300,000 of 300,000 offsets").waitFor();
  assert.deepEqual(await v.page.locator("#records mark").allInnerTexts(), ['"order":7,']);
  await v.check("search");

  await v.go("topics/users");
  await v.press("link", "Follow");
  for (const value of ["one", markup]) {
    run(["append", `${broker}/users`, "--key-delim", "|", "-q"], `late|${value}\n`);
    await v.page.locator("#records .record:first-child .value", { hasText: value }).waitFor();
  }
  assert.equal(await v.page.locator("#records .key", { hasText: "late" }).count(), 2);
  await v.page.locator("#figures dd", { hasText: "1,002" }).waitFor();
  await v.check("follow");
}

async function checkPagingAndDoubleClick(v, broker) {
  const offsets = async () => (await v.page.locator("#records .record td:nth-child(2)").allInnerTexts()).map(Number);
  const from = (first) => Array.from({ length: 50 }, (_, i) => first + i);
  await v.go("topics/payments?go=4321");
  for (const [link, first] of [["Older", 4271], ["Older", 4221], ["Newer", 4271], ["Newer", 4321]]) {
    await v.press("link", link);
    assert.deepEqual(await offsets(), from(first));
  }
  await v.check("paging");

  await v.go("topics/users");
  await v.label("Search").fill("customer-1");
  await v.page.locator("[name=in]").selectOption("The exact key");
  await v.press("button", "Show");
  assert.deepEqual(await v.page.locator("#records .key").allInnerTexts(), ["customer-1"]);
  await v.check("exact-key");

  await v.go("topics/payments/send");
  await v.page.locator("[name=value]").fill("clicked twice");
  await v.page.evaluate(() => { // the first request of a double click, which the browser abandons
    const form = document.querySelector("form[method=post]");
    return fetch(form.action, { method: "POST", headers: { Accept: "text/html" }, body: new URLSearchParams(new FormData(form)) }).then(() => {});
  });
  await v.page.getByRole("button", { name: "Send" }).dblclick();
  await v.page.getByText("The record was sent").waitFor();
  const sent = () => run(["cat", `${broker}/payments`, "--from", "70000"]);
  assert.equal(sent(), "clicked twice\n");
  await v.page.goBack();
  await v.page.locator("[name=value]").fill("clicked twice");
  await v.press("button", "Send");
  assert.equal(sent(), "clicked twice\n".repeat(2));
}

async function checkSchemasAndExport(v, broker) {
  const schema = JSON.stringify({ type: "record", name: "R", fields: [{ name: "state", type: "string" }] });
  const json = (topic, record) => run(["append", `${broker}/${topic}`, "--create", "--input", "json", "-q"], JSON.stringify(record));
  json("_schemas", { key: { keytype: "SCHEMA", subject: "avro-value", version: 1 }, value: { id: 1, schema } });
  json("avro", { value: "\0\0\0\0\x02unknown" });
  json("avro", { value: "\0\0\0\0\x01\x06new" });
  await v.go("topics/avro/0/1");
  await v.press("link", "Edit as JSON");
  await v.page.locator("[name=value]").fill(JSON.stringify({ state: markup }));
  await v.check("encode");
  await v.press("button", "Send");
  const shown = await v.text("pre[aria-label=Value]");
  await v.go("topics/avro");
  await v.check("decoded");
  await v.label("Search").fill(shown);
  await v.press("button", "Show");
  await v.check("decoded-search");
  const [download] = await Promise.all([v.page.waitForEvent("download"), v.page.getByRole("button", { name: "Export JSON lines" }).click()]);
  const lines = fs.readFileSync(await download.path(), "utf8").trimEnd().split("\n");
  assert.equal(lines.length, 2, lines.join("\n"));
  assert.deepEqual(JSON.parse(lines[0]).decoded, { state: markup });
  assert.match(lines[1], /"type":"error".*could not be decoded/); // the record with the unknown id
}

async function checkChanges(v, broker) {
  await v.go("topics");
  await v.press("link", "Create a topic");
  await v.label("Name").fill(markup);
  await v.page.getByLabel("Settings").fill(`retention.ms=${largest}`);
  await v.press("button", "Create");
  assert.equal(await v.label("Name").inputValue(), markup);
  await v.check("refused");
  await v.label("Name").fill("made");
  await v.press("button", "Create");
  await v.press("link", "Send");
  await v.page.locator("[name=value]").fill(`{"id":${largest}}\n2`);
  await v.page.getByRole("button", { name: "Add a header" }).press("Enter");
  await v.page.keyboard.type("trace");
  await v.page.keyboard.press("Tab");
  await v.page.keyboard.type("774");
  await v.press("button", "Send");
  assert.equal(run(["cat", `${broker}/made`, "--format", "%K|%v{base64}|%h"]), `-1|${btoa(`{"id":${largest}}\n2`)}|trace=774`);
  await v.go("topics/made/settings");
  await v.label("Type its name to confirm").fill("made");
  await v.press("button", "Delete");
  assert.doesNotMatch(run(["topics", "list", broker]), /made/);

  for (const [group, offset] of [[markup, 2], ["..", 7]]) {
    const committed = () => JSON.parse(run(["offsets", "get", broker, group, "worst", "0", "-o", "json"])).offset;
    await v.go("groups");
    await v.press("link", group);
    await v.press("button", "Preview");
    assert.equal(committed(), offset);
    await v.check("preview");
    await v.press("button", "Reset to these offsets");
    assert.equal(committed(), 0);
    await v.press("button", "Preview the deletion");
    await v.check("deletion");
    await v.press("button", "Delete the group");
    assert.match(await v.text(), /The group was deleted/);
  }

  await v.go("topics/worst/settings");
  await v.press("link", "Preview");
  await v.check("empty");
  await v.press("button", "Delete these records");
  assert.equal(run(["cat", `${broker}/worst`]), "");
}

const freePort = () => new Promise((done) => {
  const socket = net.createServer().listen(0, "127.0.0.1", () => {
    const { port } = socket.address();
    socket.close(() => done(port));
  });
});

// checkProxy uses plain HTTP and a name other than localhost, so the browser sends no Sec-Fetch headers.
async function checkProxy(browser) {
  const server = await start("serve", "proxied", "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0", "--topic", "orders",
    "--console-host", "console.test", "--console-base-path", "/kafka");
  const [upstream, passing, stripping, other] = [new URL(server.console).origin, await freePort(), await freePort(), await freePort()];
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`).join(" ");
  fs.writeFileSync(path.join(out, "nginx.conf"), `daemon off; master_process off; pid nginx.pid; events {}
    http { access_log access.log; ${temporary} proxy_set_header Host $host;
      server { listen 127.0.0.1:${passing}; location /kafka/ { proxy_pass ${upstream}; } }
      server { listen 127.0.0.1:${stripping}; location /kafka/ { proxy_pass ${upstream}/; } }
      server { listen 127.0.0.1:${other}; default_type text/html; return 200 '<title>another site</title>'; } }`);
  children.push(spawn("nginx", ["-p", out, "-c", "nginx.conf", "-e", "stderr"], { stdio: "inherit" }));
  while (!await fetch(`http://127.0.0.1:${other}`).then(() => true, () => false));

  for (const port of [passing, stripping]) {
    const v = await Visitor.open(browser, `http://console.test:${port}/kafka/`);
    await v.go("");
    await v.press("link", "orders");
    await v.press("link", "Follow");
    run(["append", `kafka://${server.listen}/orders`, "-q"], `followed ${port}\n`);
    await v.page.locator("#records .value", { hasText: `followed ${port}` }).waitFor();
    await v.press("link", "Send");
    await v.page.locator("[name=value]").fill("sent");
    await v.press("button", "Send");
    assert.equal(`${await v.download("Download Value")}`, "sent");
    await v.check("proxy");
    await v.page.close();
  }

  const site = await browser.newPage();
  await site.goto(`http://console.test:${other}/`);
  const proxied = `http://console.test:${passing}/kafka`;
  const logged = async (pattern) => {
    for (;;) {
      const line = fs.readFileSync(path.join(out, "access.log"), "utf8").match(pattern);
      if (line) return line[1];
      await site.evaluate(() => fetch("/"));
    }
  };
  await site.setContent(`<img src="${proxied}/health?check=image">`);
  assert.equal(await logged(/check=image \S+ (\d+)/), "403");
  await site.evaluate((url) => fetch(url, { method: "POST", mode: "no-cors", headers: { Accept: "text/html" }, body: new URLSearchParams({ confirm: "orders" }) })
    .catch(() => {}), `${proxied}/topics/orders/delete`);
  assert.equal(await logged(/orders\/delete \S+ (\d+)/), "403");
}

async function checkStorage(v) {
  await v.go("storage");
  await Promise.all([v.page.waitForEvent("load"), v.page.locator("rect.offloaded").first().click()]);
  assert.match(await v.text(), /offloaded[^]*Batches[^]*Offset index/);
  await v.go("storage/payments/0");
  await v.label("Offset or time").fill("1h ago");
  await v.press("button", "Find");
  assert.deepEqual(await v.page.locator(".steps h3").allInnerTexts(), ["Find the segment", "Search the time index", "Search the offset index", "Scan the batches", "Found"]);
  assert.ok(await v.page.locator(".probe").count() > 3);
  await v.check("lookup-time");
}

// checkDamage opens a stopped broker's directory with a damaged batch and an open transaction.
async function checkDamage(v) {
  const data = path.join(out, markup.replaceAll("/", ""));
  fs.cpSync(kafkaData, data, { recursive: true });
  const files = (dir, suffix) => fs.readdirSync(path.join(data, dir)).filter((f) => f.endsWith(suffix)).sort().map((f) => path.join(data, dir, f));
  const segment = files("segments-0", ".log")[1];
  const bytes = fs.readFileSync(segment);
  bytes[70] ^= 1;
  fs.writeFileSync(segment, bytes);
  const last = files("txn-0", ".log").at(-1);
  fs.truncateSync(last, fs.statSync(last).size - 78);
  fs.rmSync(files("txn-0", ".snapshot").at(-1));
  fs.rmSync(path.join(data, ".kafka_cleanshutdown"));

  v.base = (await start("console", data, "--listen", "127.0.0.1:0")).console;
  await v.go("topics/txn");
  assert.match(await v.text("#records"), /open transaction[^]*aborted/);
  await v.check("transactions");
  await v.go("topics/segments?go=start");
  assert.match(await v.text("#records"), /crc mismatch.*\n\d+\t\d+/);
  await v.check("damage");
  await v.go("health");
  assert.match(await v.text(), /segments-0 .*crc mismatch/);
  await v.press("link", "Check now");
  assert.match(await v.text(), /crc[^]*To fix it: logtool repair/);
  await v.check("check");
  await v.go("storage?filter=segments");
  assert.equal(await v.page.locator("rect.damaged").count(), 1);
  await v.check("storage-damage");
}

async function main() {
  const server = await start("serve", "data", "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0", "--remote", `file://${out}/store`,
    "--remote-interval", "100ms", "--sync", "never");
  const broker = `kafka://${server.listen}`;
  fill(broker);
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-proxy-server", "--host-resolver-rules=MAP console.test 127.0.0.1"] });
  try {
    const v = await Visitor.open(browser, server.console);
    do await v.go("storage?filter=orders"); while (await v.page.locator("rect.offloaded").count() < 12);
    await checkAllPages(browser, server.console);
    await checkRecords(v, broker);
    await checkSearchAndFollow(v, broker);
    await checkPagingAndDoubleClick(v, broker);
    await checkChanges(v, broker);
    await checkStorage(v);
    await checkSchemasAndExport(v, broker);
    await checkDamage(v);
    await checkProxy(browser);
  } finally {
    await browser.close();
  }
  console.log("the console works in Chromium");
}

setTimeout(() => assert.fail("the test has taken 15 minutes"), 900e3).unref();
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));
main().then(() => process.exit(), (error) => {
  console.error(error);
  process.exit(1);
});
