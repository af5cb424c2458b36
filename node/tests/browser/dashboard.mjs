// Clicks through the dashboard as people do; `tests/it/dashboard.rs` starts the world and this. What is expected of the world:
// three nodes `na-0` to `na-2`, sessions of `ada` and of a user whose name is HTML.
//
// PAGE is the address of na-0, SOJOURN the program, DATA_DIR that of the world. Pictures are put into PICTURES, if that is set.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { chromium } from "playwright-core";
import { alert, history, picture, region } from "./generated.mjs";

const { PAGE, SOJOURN, DATA_DIR, PICTURES, CHROMIUM } = process.env;

/** How long something that must happen may take on a busy machine. */
const PATIENCE = 120_000;

const SIZES = { desktop: { width: 1280, height: 900 }, phone: { width: 390, height: 844 } };

const browser = await chromium.launch({
  executablePath: CHROMIUM,
  timeout: PATIENCE,
  // Chromium needs it off to run as root.
  chromiumSandbox: process.getuid() !== 0,
  args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
});

const troubles = [];

/** How full this machine's disk is, is not the question here. Runs in the page. */
function overlookTheDisk() {
  const parse = JSON.parse;
  JSON.parse = (text) => parse(text, (name, value) => (name === "alerts" && Array.isArray(value) ? value.filter(({ kind }) => kind !== "disk_fills") : value));
}

/** A new page for somebody new. Whatever it logs as an error, or asks of others, fails the test. */
async function open(options = {}, prepare = () => {}, waitUntil = "load") {
  const context = await browser.newContext({ viewport: SIZES.desktop, ...options });
  context.setDefaultTimeout(PATIENCE);
  const page = await context.newPage();
  context.on("weberror", (error) => troubles.push(String(error.error())));
  // The browser also logs what the page expects: answers such as 404, and connections to a node that was killed.
  const isExpected = (text) => /^(Failed to load resource|WebSocket connection)/.test(text);
  context.on("console", (line) => line.type() === "error" && !isExpected(line.text()) && troubles.push(line.text()));
  context.on("request", (request) => new URL(request.url()).origin === PAGE || troubles.push(`asks ${request.url()}`));
  await page.addInitScript(overlookTheDisk);
  await prepare(page);
  // The node sends browsers from its root to the dashboard.
  await page.goto(PAGE, { waitUntil });
  assert.equal(page.url(), `${PAGE}/dashboard`);
  return page;
}

const dev = (...act) => execFileSync(SOJOURN, ["dev", ...act, "--data-dir", DATA_DIR]);
const headline = (page, text) =>
  page.getByRole("heading", { level: 1, name: text, exact: true }).waitFor().catch(async () =>
    assert.fail(`not "${text}" but:\n${await page.locator("#now").innerText()}\n${troubles.join("\n")}`));
const press = (page, name) => page.getByRole("button", { name }).first().click();
const row = (page, name) => page.getByRole("row", { name: new RegExp(`^${name}\\b`) });
const cell = (page, name, column) => row(page, name).locator(`[data-of="${column}"]`);
const chart = (page, name) => page.getByRole("figure", { name, exact: true });
const cards = (page) => page.locator("#now .alerts > li");

/** Waits until the elements have exactly these texts. */
async function shows(locator, expected) {
  const deadline = Date.now() + PATIENCE;
  while (Date.now() < deadline && String(await locator.allTextContents()) !== String(expected)) await locator.page().waitForTimeout(50);
  assert.deepEqual(await locator.allTextContents(), expected);
}

/** Waits until a chart draws this many lines, not only dots for the current values. */
const hasLines = (figure, count) => shows(figure.locator('path.line[d*="L"]'), Array(count).fill(""));

/** Waits until a node's memory is recorded in two steps in a row. With fewer, only its current value turns its dot into a line. */
async function hasRecordedLine(page, node) {
  const deadline = Date.now() + PATIENCE;
  for (;;) {
    const answer = await page.request.get(`${PAGE}/v1/stats/history?span=hour&nodes=${node}`);
    const values = (await answer.json()).nodes[node].memory_mib;
    if (values.some((value, step) => step > 0 && value !== null && values[step - 1] !== null)) return;
    assert.ok(Date.now() < deadline, `the history of ${node} has no two values in a row`);
    await page.waitForTimeout(250);
  }
}

async function photograph(page, name) {
  if (!PICTURES) return;
  for (const [size, viewport] of Object.entries(SIZES)) {
    for (const colorScheme of ["light", "dark"]) {
      await page.setViewportSize(viewport);
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: `${PICTURES}/${name}-${size}-${colorScheme}.png`, fullPage: true });
    }
  }
  await page.setViewportSize(SIZES.desktop);
  await page.emulateMedia({ colorScheme: null });
}

/** Opens a page of the manual and returns its title. */
async function read(page, name) {
  await page.goto(`${PAGE}/dashboard/manual?page=${name}`);
  return page.locator("h1").first().textContent();
}

async function violationsOf(page) {
  await page.addScriptTag({ content: readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8") });
  const { violations } = await page.evaluate(() => globalThis.axe.run());
  return violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).slice(0, 3).join(" ")}`);
}

/** Everything a person may run into with a keyboard or a screen reader, as far as a program can tell. */
async function isAccessible(prepare) {
  for (const colorScheme of ["light", "dark"]) {
    // The page's own policy forbids foreign scripts, and axe is one.
    const page = await open({ colorScheme, bypassCSP: true }, prepare);
    await headline(page, "2 alerts: 1 critical, 1 warning");
    await page.evaluate(() => document.querySelectorAll("details").forEach((details) => (details.open = true)));
    assert.deepEqual(await violationsOf(page), [], colorScheme);
    await read(page, "docs/runbooks/regions.md");
    assert.deepEqual(await violationsOf(page), [], `runbook, ${colorScheme}`);
    await page.context().close();
  }
}

const steps = {
  async "a new cluster has no alerts"(page) {
    await headline(page, "No active alerts");
    await page.getByText("Region na: 3 of 3 nodes ready, 4 shards, 4 sessions.").waitFor();
    for (const node of ["na-0", "na-1", "na-2"]) await row(page, node).getByText("ready", { exact: true }).waitFor();
    await photograph(page, "well");
  },

  async "every node has its memory and disk, now and over time"(page) {
    for (const node of ["na-0", "na-1", "na-2"]) {
      await cell(page, node, "Memory").getByText(/^[1-9][\d,.]* [MG]iB of [\d,.]+ [MGT]iB$/).waitFor();
      await cell(page, node, "Disk").getByText(/^\d+% [\d,.]+ [MGT]iB free$/).waitFor();
    }
    for (const title of ["Requests/s by node", "Memory by node", "Disk usage by node"]) await hasLines(chart(page, title), 3);
    assert.equal(await chart(page, "Replication lag").count(), 0, "a single region has no replication lag");
  },

  async "a user is found and logged out everywhere"(page) {
    await page.getByLabel("User or session id").fill("ada");
    await page.keyboard.press("Enter");
    await page.getByText("ada has 3 sessions in namespace default.").waitFor();
    await press(page, "Log out everywhere");
    const dialog = page.getByRole("dialog", { name: "Log out ada everywhere?" });
    await dialog.getByText("This deletes all 3 sessions of ada in namespace default").waitFor();
    await page.keyboard.press("Escape");
    await dialog.waitFor({ state: "hidden" });
    await press(page, "Log out everywhere");
    await dialog.getByRole("button", { name: "Log out" }).click();
    await page.getByText("Deleted 3 sessions of ada.").waitFor();
    await page.getByText("No session in namespace default has the user or id ada.").waitFor();
  },

  async "names are text, whatever they look like"(page) {
    const name = "<img src=x onerror=alert(1)>";
    await page.getByLabel("User or session id").fill(name);
    await press(page, "Search");
    await page.getByText(`${name} has 1 session in namespace default.`).waitFor();
    assert.equal(await page.locator("img").count(), 0);
  },

  async "a session is found by its id, and by the hash that lists show"(page) {
    const find = async (text, answer) => {
      await page.getByLabel("User or session id").fill(text);
      await press(page, "Search");
      await page.getByText(answer).waitFor();
    };
    for (const id of [await page.locator("#users tbody code").textContent(), "d"]) {
      await find("nobody", "has the user or id nobody.");
      await find(id, "Found this session in namespace default.");
    }
  },

  async "a drained node says what moves, and takes part again"(page) {
    await row(page, "na-1").getByRole("button", { name: "Drain" }).click();
    await page.getByText("Sessions remain available during the drain.").waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Drain na-1" }).click();
    await row(page, "na-1").getByText("draining", { exact: true }).waitFor();
    await row(page, "na-1").getByRole("button", { name: "Stop draining" }).click();
    await row(page, "na-1").getByText("ready", { exact: true }).waitFor();
  },

  async "a killed node is named with its runbook and the command that starts it"(page) {
    await hasRecordedLine(page, "na-2");
    dev("kill", "na-2");
    await headline(page, "1 warning");
    await cards(page).locator(".what", { hasText: /na-2.*na-0.*na-1/ }).waitFor();
    await shows(cell(page, "na-2", "Memory"), ["unknown"]);
    await shows(cell(page, "na-2", "Disk"), ["unknown"]);
    await hasLines(chart(page, "Memory by node"), 3);
    const [runbook] = await Promise.all([page.context().waitForEvent("page"), cards(page).getByRole("link", { name: "Runbook" }).click()]);
    await runbook.getByRole("heading", { level: 1, name: "Node down" }).waitFor();
    await runbook.close();
    assert.equal(await page.getByRole("list", { name: "Nodes at a glance" }).getByRole("listitem").first().textContent(), "na-2down");
    await photograph(page, "killed");
    await page.setViewportSize(SIZES.phone);
    await page.locator(".fold").first().waitFor();
    assert.ok((await page.evaluate(() => document.body.scrollHeight)) <= 3 * SIZES.phone.height, "a phone shows all on three screens");
    await page.setViewportSize(SIZES.desktop);
    const command = await page.locator(".mend code", { hasText: "dev start" }).first().textContent();
    assert.equal(command, `sojourn dev start na-2 --data-dir ${DATA_DIR}`);
    execFileSync(SOJOURN, command.split(" ").slice(1));
    await headline(page, "No active alerts");
    await page.locator("#past").getByText("na-2").first().waitFor();
  },

  async "the page of a frozen or dead node points to the others, and goes on after"(page) {
    for (const fault of ["stop", "kill"]) {
      await row(page, "na-1").getByText("ready", { exact: true }).waitFor();
      dev(fault, "na-0");
      await headline(page, "na-0 is not responding");
      assert.match(await page.getByRole("link", { name: "Open na-1" }).getAttribute("href"), /^\/\/127.0.0.1:\d+\/dashboard$/);
      await photograph(page, "lost");
      dev("start", "na-0");
      await headline(page, "No active alerts");
    }
    await page.locator("#past").getByText("na-2").first().waitFor();
  },
};

/** Lets the page believe that this person looks. */
const as = (role) => (page) => page.route("**/v1/me", (route) => route.fulfill({ json: { user: "ada", role } }));

const roles = {
  async "a viewer sees everything and may press nothing"() {
    const page = await open({}, as("viewer"));
    await row(page, "na-1").getByText("ready", { exact: true }).waitFor();
    assert.equal(await page.getByRole("button", { name: "Drain" }).count(), 0);
    await page.context().close();
  },

  async "who is not logged in is asked to"() {
    let isKnown = false;
    const page = await open({}, async (page) => {
      await page.route("**/v1/me", (route) =>
        isKnown ? route.fulfill({ json: { user: "ada", role: "operator" } }) : route.fulfill({ status: 401, json: { error: "log in first" } }));
      await page.route("**/v1/login", (route) => {
        isKnown = route.request().postDataJSON().password === "right";
        return isKnown ? route.fulfill({ json: { done: true } }) : route.fulfill({ status: 401, json: { error: "wrong user or password", mend: "try again" } });
      });
    });
    await page.getByLabel("User", { exact: true }).fill("ada");
    await page.getByLabel("Password").fill("wrong");
    await press(page, "Log in");
    await page.getByText("wrong user or password").waitFor();
    await page.getByLabel("User", { exact: true }).fill("ada");
    await page.getByLabel("Password").fill("right");
    await page.keyboard.press("Enter");
    await row(page, "na-1").getByRole("button", { name: "Drain" }).waitFor();
    await press(page, "Log out ada");
    await page.context().close();
  },
};

/** A region as large as no test machine holds, and what is different in it. */
const generated = (different) => async (page) => {
  await page.routeWebSocket("**/v1/live", (socket) => {
    const update = JSON.stringify({ ...picture(), ...different });
    socket.send(update);
    // Like a node. After a few seconds without an update, the page reports that the node is not responding.
    const repeating = setInterval(() => socket.send(update), 1_000);
    page.on("close", () => clearInterval(repeating));
  });
  await page.route("**/v1/stats/history*", (route) => {
    const query = new URL(route.request().url()).searchParams;
    return route.fulfill({ json: history(query.get("span"), query.get("nodes").split(",")) });
  });
};

const large = {
  async "a thousand nodes and a hundred namespaces stay readable"() {
    const began = performance.now();
    const page = await open({}, generated(), "commit");
    const after = () => `${Math.round(performance.now() - began)} ms`;
    // It comes with the page, before any script has run.
    await page.locator("dd").first().waitFor();
    const first = after();
    await page.getByText("12,600,431", { exact: true }).waitFor();
    console.log(`the first number after ${first}, those of 1,000 nodes after ${after()}`);
    await headline(page, "2 alerts: 1 critical, 1 warning");
    await page.locator("#now").getByText("Losing na-156 or na-668 as well would break quorum.").waitFor();
    await row(page, "na-412").getByText("down").waitFor();
    assert.equal(await page.locator("#nodes > .scrolls tbody tr").count(), 12);
    await page.getByPlaceholder("Filter 1,000 rows").fill("na-99");
    await row(page, "na-997").waitFor();
    await chart(page, "CPU by node").getByText("na-994").waitFor();
    await hasLines(chart(page, "CPU by node"), 6);
    await photograph(page, "large");
    await page.context().close();
  },

  async "nodes are above the map, and what an older release does not report is unknown"() {
    const page = await open({}, generated());
    await shows(cell(page, "na-2", "Memory"), ["3.0 GiB of 16.0 GiB"]);
    await shows(cell(page, "na-3", "Memory"), ["unknown"]);
    await shows(cell(page, "na-3", "Disk"), ["43% 100.0 GiB free"]);
    await shows(cell(page, "na-5", "State"), ["failing requests"]);
    const [nodes, map] = await Promise.all(["#nodes", ".map"].map((part) => page.locator(part).boundingBox()));
    assert.ok(nodes.y + nodes.height <= map.y, "nodes are above the map");
    await page.context().close();
  },

  async "charts have local clock times, and replication lag per region"() {
    // The data ends at 14:05 UTC.
    const page = await open({ timezoneId: "Asia/Kolkata" }, generated());
    const lag = chart(page, "Replication lag");
    await shows(lag.locator(".times span"), ["18:45", "19:00", "19:15", "19:30"]);
    await page.getByText("Times are in GMT+5:30").waitFor();
    await shows(lag.locator(".legend"), ["from apac 43.0 s", "from eu 96 ms"]);
    await hasLines(lag, 2);
    const tick = await lag.getByText("19:15").boundingBox();
    await lag.locator("svg").hover({ position: { x: tick.x + tick.width / 2 - (await lag.locator("svg").boundingBox()).x, y: 20 } });
    await chart(page, "Memory by node").locator(".pointed").getByText(/19:1[45]:\d\d$/).waitFor();
    await lag.getByText("from eu 80 ms").waitFor();
    await press(page, "24 hours");
    await shows(lag.locator(".times span"), ["Mar 3", "06:00", "12:00", "18:00"]);
    await press(page, "30 days");
    await shows(lag.locator(".legend"), ["maximum 43.0 s"]);
    await page.getByText("Per-node history covers 24 hours.").waitFor();
    await page.context().close();
  },

  async "the headline counts the cards"() {
    const down = [1, 2, 3, 4, 5].map((at) => alert("node_down", `na-${at}`, "warning", `na-${at} is down.`, "true", 1));
    const critical = alert("no_leader", "shards of na", "critical", "2 shards have no leader.", "true", 1);
    const elsewhere = { eu: { per_s: 12, p99_ms: 3, silent: ["eu-2"] } };
    for (const [different, text, count] of [
      [{ alerts: [critical] }, "1 critical alert", 1],
      [{ alerts: [critical, ...down], elsewhere }, "7 alerts: 1 critical, 6 warnings", 7],
      [{ alerts: [], elsewhere }, "1 warning", 1],
    ]) {
      const page = await open({}, generated(different));
      await headline(page, text);
      if (count === 7) await page.getByText("2 more similar alerts").click();
      assert.equal(await cards(page).filter({ visible: true }).count(), count);
      if (different.elsewhere) await cards(page).getByText("eu-2 in region eu is not responding.").waitFor();
      await page.context().close();
    }
  },

  async "a region that is down or unchecked is not shown as serving"() {
    const { world } = picture();
    const withApac = (apac) => ({ ...world, regions: [...world.regions.slice(0, 2), region(2, "apac", apac)] });
    for (const [different, state, level] of [
      [withApac({ silent_ms: 42_000 }), "unreachable", "critical"],
      [withApac({ phase: "gathering", cause: "lost", acting: [] }), "failing over", "critical"],
      // A new control group leader has not yet missed the region for long.
      [withApac({ phase: "open", away: true, silent_ms: 0 }), "unreachable, failed over", "critical"],
      [withApac({}), "no data", "unknown"],
      [{ ...withApac({}), control: undefined }, "not responding", "critical"],
    ]) {
      const page = await open({}, generated({ alerts: [], world: different }));
      await shows(cell(page, "apac", "State"), [state]);
      await headline(page, `No alerts yet, but check ${level === "critical" ? "apac" : "na-412"}`);
      // The lag from apac is 43 s, and from eu 96 ms.
      await shows(chart(page, "Replication lag").locator(".highest"), ["60.0 s"]);
      for (const name of ["Regions at a glance", "Map"]) await page.getByRole("list", { name }).locator(`.${level}`, { hasText: `apac${state}` }).waitFor();
      await page.context().close();
    }
  },

  async "an outage shows the data-loss window and the nodes of all regions"() {
    const remote_nodes = { eu: ["eu-0", "eu-1"], apac: ["apac-0"] };
    const elsewhere = { eu: { per_s: 1, silent: ["eu-1"], versions: { "eu-0": "0.5.0 (1a2b3c4)" } } };
    const failedOver = { phase: "open", away: true, diverged: true, cut: [{ ms: 300 }, { ms: 1_400 }] };
    for (const [apac, expected] of [[{ silent_ms: 42_000 }, "up to 43.0 s"], [failedOver, "up to 1.4 s"]]) {
      const world = { ...picture().world, regions: [region(0, "na"), region(1, "eu"), region(2, "apac", apac)] };
      const page = await open({}, generated({ world, remote_nodes, elsewhere }));
      await shows(cell(page, "apac", "Data-loss window"), [expected]);
      await shows(cell(page, "eu-0", "Version"), ["0.5.0 (1a2b3c4)"]);
      await shows(cell(page, "eu-1", "State"), ["not responding"]);
      await shows(cell(page, "apac-0", "State"), ["unreachable"]);
      await page.context().close();
    }
  },

  async "zones and the witness are shown, and a lost zone offers no removal"() {
    const { nodes, world } = picture();
    const alerts = [alert("zone_down", "zone b of na", "warning", "Zone b of na is unreachable (na-1, na-4).", "true", 1),
      alert("node_down", "na-1", "warning", "na-1 is unreachable.", "true", 1)];
    for (const [silent, expected] of [[false, "voting"], [true, "not voting"]]) {
      const page = await open({}, generated({
        alerts,
        nodes: { ...nodes, "na-1": { ...nodes["na-1"], zone: "b" }, "na-2": { ...nodes["na-2"], zone: "c" } },
        world: { ...world, witness: { region: "tie", behind: [] }, control: { voters: [{ region: "tie", silent }] } },
      }));
      await shows(cell(page, "na-2", "Zone"), ["c"]);
      await page.getByText(`Witness tie: ${expected}`).waitFor();
      await shows(page.locator(".alerts button"), ["Copy"]);
      await page.context().close();
    }
  },

  "everybody can use it": () => isAccessible(generated()),
};

const runbooks = {
  async "the node serves every runbook and the sections they link to"() {
    const page = await open();
    const links = () => page.locator('main a[href^="manual"]').evaluateAll((all) => all.map(({ href }) => href.split("page=")[1]));
    await read(page, "docs/runbooks/README.md");
    const targets = new Set(await links());
    assert.ok(targets.has("docs/runbooks/disks.md"), [...targets].join());
    // The loop also visits what it adds.
    for (const target of targets) {
      const [name, anchor] = target.split("#");
      assert.doesNotMatch(await read(page, name), /^Page not/, target);
      if (anchor) assert.equal(await page.locator(`[id="${anchor}"]`).count(), 1, target);
      if (name.startsWith("docs/runbooks/")) (await links()).forEach((link) => targets.add(link));
    }
    await page.context().close();
  },

  async "a runbook is formatted, and markup in it stays text"() {
    const text = [
      "# Title", "", "**Impact.** <img src=x> [run](javascript:void) [rules](../../deploy/alerts.yml)", "", "    df -h  # *all*", "",
      "| a | b |", "| --- | --- |", "| `x \\| y` | z |", "", "1. one", "   continued", "2. two", "", "```sh", "# no heading", "```",
    ];
    const page = await open({}, (page) => page.route("**/dashboard/docs/runbooks/test.md", (route) => route.fulfill({ body: text.join("\n") })));
    await read(page, "docs/runbooks/test.md");
    await shows(page.locator("main > p"), ["Impact. <img src=x> run (javascript:void) rules (deploy/alerts.yml)"]);
    await shows(page.locator("main :is(h1, strong, pre, td, li)"), ["Title", "Impact.", "df -h  # *all*", "x | y", "z", "one continued", "two", "# no heading"]);
    assert.equal(await page.locator("main :is(img, a)").count(), 0);
    assert.equal(await read(page, "docs/missing.md"), "Page not built in");
    assert.equal(await read(page, "../v1/status"), "Page not found");
    await page.context().close();
  },
};

try {
  const page = await open();
  for (const [name, step] of Object.entries({ ...steps, ...roles, ...large, ...runbooks })) {
    await step(page);
    assert.deepEqual(troubles, [], name);
    console.log(name);
  }
} finally {
  await browser.close();
}
