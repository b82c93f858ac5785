// Opens a report in headless Chromium; .ci/steps/report runs it.
// Arguments: the report, and what stat --scan -o json says of all topics and of "compacted".
// Screenshots go beside the report.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { chromium } = require("playwright-core");

const [report, ...statFiles] = process.argv.slice(2);
const [all, compacted] = statFiles.map((file) => JSON.parse(fs.readFileSync(file)));

const tiles = (page, id) => page.$$eval(`#${id} div`, (divs) =>
  Object.fromEntries(divs.map((div) => [div.firstChild.textContent, Number(div.lastChild.title)])));
const series = (page, id) => page.$eval(`#${id} canvas`, (canvas) => Chart.getChart(canvas).data.datasets.map((set) => set.data));
const sum = (numbers) => numbers.reduce((a, b) => a + b);

async function checkDetails(page, { records, scan }) {
  assert.deepEqual(Object.values(await tiles(page, "details")), [records, scan.distinct_keys, scan.tombstones, scan.out_of_order]);
  assert.deepEqual(await series(page, "batches"), [scan.batch_bytes.map((b) => b.count)]);
  assert.deepEqual(await series(page, "codecs"), [scan.compression.map((c) => c.uncompressed_bytes), scan.compression.map((c) => c.stored_bytes)]);
  assert.deepEqual(await page.locator("#keys td:first-child").allTextContents(), scan.heaviest_keys.map((k) => k.key));
}

async function check(browser, width, colorScheme) {
  const page = await browser.newPage({ viewport: { width, height: 900 }, colorScheme, offline: true });
  page.setDefaultTimeout(180e3);
  const trouble = [];
  page.on("console", (message) => message.type() === "error" && trouble.push(message.text()));
  page.on("pageerror", (error) => trouble.push(error.stack));
  page.on("dialog", (dialog) => trouble.push("a dialog") && dialog.dismiss());
  page.on("request", (request) => request.isNavigationRequest() || trouble.push(request.url()));
  await page.goto("file://" + report);
  assert.deepEqual(trouble, []);
  await page.screenshot({ path: `${report}.${width}-${colorScheme}.png`, fullPage: true });

  assert.deepEqual(Object.values(await tiles(page, "totals")).slice(0, 5), [all.size, all.records, all.topics, all.partitions, all.segments]);
  await checkDetails(page, all);
  assert.match(await page.textContent("#keys"), /<img src=x onerror=alert\(1\)>/);
  assert.match(await page.textContent("#lags"), /<\/script><img src=x/);
  assert.match(await page.textContent("#verdict"), /will not start.*<img src=x.*logtool reindex/s);
  assert.match(await page.textContent("#transactions"), /txn-0/);
  assert.equal(await page.locator("img").count(), 0);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width, "the page scrolls sideways");
  const painted = await page.$$eval("canvas", (list) => list.filter((c) => c.getContext("2d").getImageData(0, 0, c.width, c.height).data.some(Boolean)).length);
  assert.equal(painted, 10);

  await page.selectOption("#topic", { label: "compacted" });
  await checkDetails(page, compacted);
  assert.equal(sum((await series(page, "offsets")).flat().map((s) => s.size)), compacted.size);
  const scheme = () => page.evaluate(() => getComputedStyle(document.body).colorScheme);
  assert.equal(await scheme(), colorScheme);
  await page.click("#theme");
  assert.notEqual(await scheme(), colorScheme);
  assert.deepEqual(trouble, []);
  console.log(`ok: ${width} pixels, ${colorScheme}`);
}

(async () => {
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-gpu", "--disable-quic"] });
  try {
    await check(browser, 1280, "light");
    await check(browser, 375, "dark");
  } finally {
    await browser.close();
  }
})();
