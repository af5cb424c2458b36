// Clicks through the dashboard as people do; `tests/it/dashboard.rs` starts the world and this. What is expected of the world:
// three nodes `na-0` to `na-2`, sessions of `ada` and of a user whose name is HTML.
//
// PAGE is the address of na-0, SOJOURN the program, DATA_DIR that of the world. Pictures are put into PICTURES, if that is set.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { chromium } from "playwright-core";
import { history, picture } from "./generated.mjs";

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
  page.on("pageerror", (error) => troubles.push(String(error)));
  // The browser also logs what the page expects: answers such as 404, and connections to a node that was killed.
  const isExpected = (text) => /^(Failed to load resource|WebSocket connection)/.test(text);
  page.on("console", (line) => line.type() === "error" && !isExpected(line.text()) && troubles.push(line.text()));
  page.on("request", (request) => new URL(request.url()).origin === PAGE || troubles.push(`asks ${request.url()}`));
  await page.addInitScript(overlookTheDisk);
  await prepare(page);
  // The node sends browsers from its root to the dashboard.
  await page.goto(PAGE, { waitUntil });
  assert.equal(page.url(), `${PAGE}/dashboard`);
  return page;
}

const dev = (...act) => execFileSync(SOJOURN, ["dev", ...act, "--data-dir", DATA_DIR]);
const headline = (page, text) =>
  page.getByRole("heading", { level: 1, name: text }).waitFor().catch(async () =>
    assert.fail(`not "${text}" but:\n${await page.locator("#now").innerText()}\n${troubles.join("\n")}`));
const press = (page, name) => page.getByRole("button", { name }).first().click();
const row = (page, name) => page.getByRole("row", { name: new RegExp(`^${name}\\b`) });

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

/** Everything a person may run into with a keyboard or a screen reader, as far as a program can tell. */
async function isAccessible(prepare) {
  for (const colorScheme of ["light", "dark"]) {
    // The page's own policy forbids foreign scripts, and axe is one.
    const page = await open({ colorScheme, bypassCSP: true }, prepare);
    await headline(page, "Something is wrong.");
    await page.evaluate(() => document.querySelectorAll("details").forEach((details) => (details.open = true)));
    await page.addScriptTag({ content: readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8") });
    const { violations } = await page.evaluate(() => globalThis.axe.run());
    const found = violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).slice(0, 3).join(" ")}`);
    assert.deepEqual(found, [], colorScheme);
    await page.context().close();
  }
}

const steps = {
  async "all is well at first"(page) {
    await headline(page, "All is well.");
    await page.getByText("3 nodes keep 4 sessions in 4 shards.").waitFor();
    for (const node of ["na-0", "na-1", "na-2"]) await row(page, node).getByText("ready").waitFor();
    await photograph(page, "well");
  },

  async "a user is found and logged out everywhere"(page) {
    await page.getByLabel("User or session id").fill("ada");
    await page.keyboard.press("Enter");
    await page.getByText("ada has 3 sessions in default.").waitFor();
    await press(page, "Log out everywhere");
    const dialog = page.getByRole("dialog", { name: "Log ada out everywhere?" });
    await dialog.getByText("All 3 sessions of ada in default will end").waitFor();
    await page.keyboard.press("Escape");
    await dialog.waitFor({ state: "hidden" });
    await press(page, "Log out everywhere");
    await dialog.getByRole("button", { name: "Log out" }).click();
    await page.getByText("3 sessions of ada ended.").waitFor();
    await page.getByText("ada has no session in default").waitFor();
  },

  async "names are text, whatever they look like"(page) {
    const name = "<img src=x onerror=alert(1)>";
    await page.getByLabel("User or session id").fill(name);
    await press(page, "Find");
    await page.getByText(`${name} has 1 session in default.`).waitFor();
    assert.equal(await page.locator("img").count(), 0);
  },

  async "a session is found by its id, and by the hash that lists show"(page) {
    const find = async (text, answer) => {
      await page.getByLabel("User or session id").fill(text);
      await press(page, "Find");
      await page.getByText(answer).waitFor();
    };
    for (const id of [await page.locator("#users tbody code").textContent(), "d"]) {
      await find("nobody", "and none has this id.");
      await find(id, "This session lives in default.");
    }
  },

  async "a drained node says what moves, and takes part again"(page) {
    await row(page, "na-1").getByRole("button", { name: "Drain" }).click();
    await page.getByText("Sessions can be used all the time.").waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Drain na-1" }).click();
    await row(page, "na-1").getByText("draining", { exact: true }).waitFor();
    await row(page, "na-1").getByRole("button", { name: "Stop draining" }).click();
    await row(page, "na-1").getByText("ready").waitFor();
  },

  async "a killed node is named with the command that starts it"(page) {
    dev("kill", "na-2");
    await headline(page, "One thing to look after.");
    await page.getByText("na-2 does not answer. Until that is over, na-0 and na-1 must not be lost.").first().waitFor();
    assert.equal(await page.getByRole("list", { name: "Nodes at a glance" }).getByRole("listitem").first().textContent(), "na-2down");
    await photograph(page, "killed");
    await page.setViewportSize(SIZES.phone);
    await page.locator(".fold").first().waitFor();
    assert.ok((await page.evaluate(() => document.body.scrollHeight)) <= 3 * SIZES.phone.height, "a phone shows all on three screens");
    await page.setViewportSize(SIZES.desktop);
    const command = await page.locator(".mend code", { hasText: "dev start" }).first().textContent();
    assert.equal(command, `sojourn dev start na-2 --data-dir ${DATA_DIR}`);
    execFileSync(SOJOURN, command.split(" ").slice(1));
    await headline(page, "All is well.");
    await page.locator("#past").getByText("na-2 does not answer.").first().waitFor();
  },

  async "the page of a frozen or dead node points to the others, and goes on after"(page) {
    for (const fault of ["stop", "kill"]) {
      dev(fault, "na-0");
      await headline(page, "na-0 does not answer.");
      assert.match(await page.getByRole("link", { name: "Look from na-1" }).getAttribute("href"), /^\/\/127.0.0.1:\d+\/dashboard$/);
      await photograph(page, "lost");
      dev("start", "na-0");
      await headline(page, "All is well.");
    }
    await page.locator("#past").getByText("na-2 does not answer.").first().waitFor();
  },
};

/** Lets the page believe that this person looks. */
const as = (role) => (page) => page.route("**/v1/me", (route) => route.fulfill({ json: { user: "ada", role } }));

const roles = {
  async "a viewer sees everything and may press nothing"() {
    const page = await open({}, as("viewer"));
    await row(page, "na-1").getByText("ready").waitFor();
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
    await press(page, "Log ada out");
    await page.context().close();
  },
};

/** A region as large as no test machine holds, and what is different in it. */
const generated = (different) => async (page) => {
  await page.routeWebSocket("**/v1/live", (socket) => socket.send(JSON.stringify({ ...picture(), ...different })));
  await page.route("**/v1/stats/history*", (route) => route.fulfill({ json: history() }));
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
    await headline(page, "Something is wrong.");
    await page.locator("#now").getByText("Until that is over, na-156 and na-668 must not be lost.").waitFor();
    await row(page, "na-412").getByText("down").waitFor();
    assert.equal(await page.locator("#nodes > .scrolls tbody tr").count(), 12);
    await page.getByPlaceholder("Find one of 1,000").fill("na-99");
    await row(page, "na-997").waitFor();
    await photograph(page, "large");
    await page.context().close();
  },

  async "a node that another region misses is named here, too"() {
    const page = await open({}, generated({ alerts: [], elsewhere: { eu: { per_s: 12, p99_ms: 3, silent: ["eu-2"] } } }));
    await headline(page, "All is well here.");
    await page.getByText("In other regions, no answer comes from eu-2.").waitFor();
    await row(page, "eu").getByText("eu-2").waitFor();
    await page.context().close();
  },

  "everybody can use it": () => isAccessible(generated()),
};

try {
  const page = await open();
  for (const [name, step] of Object.entries({ ...steps, ...roles, ...large })) {
    await step(page);
    assert.deepEqual(troubles, [], name);
    console.log(name);
  }
} finally {
  await browser.close();
}
