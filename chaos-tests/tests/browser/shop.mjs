// Uses the axum example as people do; `tests/real/browser.rs` starts it and this. SHOP is its address.

import assert from "node:assert/strict";
import { chromium } from "playwright-core";

const { SHOP, CHROMIUM } = process.env;

/** How long something that must happen may take on a busy machine. */
const PATIENCE = 120_000;

const browser = await chromium.launch({
  executablePath: CHROMIUM,
  timeout: PATIENCE,
  // Chromium needs it off to run as root.
  chromiumSandbox: process.getuid() !== 0,
  args: ["--disable-gpu", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
});

/** A browser of somebody's own, at an address. */
async function visit(address, options = {}) {
  const context = await browser.newContext(options);
  context.setDefaultTimeout(PATIENCE);
  const page = await context.newPage();
  await page.goto(address);
  return page;
}

const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

const sessionOf = async (page) => (await page.context().cookies()).find(({ name }) => name === "session");

async function logIn(page, user) {
  await page.getByPlaceholder("Name").fill(user);
  await press(page, "Log in");
  await page.getByText(`${user} is logged in on:`).waitFor();
}

const steps = {
  async "a cart survives the login, under another id"() {
    const laptop = await visit(SHOP);
    await press(laptop, "Add an apple");
    await laptop.getByText("1 × apple").waitFor();
    await press(laptop, "Add an apple");
    await laptop.getByText("2 × apple").waitFor();
    const before = await sessionOf(laptop);
    await logIn(laptop, "ada");
    await laptop.getByText("2 × apple").waitFor();
    const after = await sessionOf(laptop);
    assert.notEqual(after.value, before.value);
    assert.ok(after.httpOnly && after.sameSite === "Lax");
  },

  async "whoever logs out everywhere is logged out everywhere"() {
    const [laptop, phone] = [await visit(SHOP), await visit(SHOP, { userAgent: "Mozilla/5.0 (iPhone) Safari/604.1" })];
    await logIn(laptop, "grace");
    await logIn(phone, "grace");
    await phone.getByText("Safari on iPhone (this one)").waitFor();
    assert.equal(await phone.getByRole("listitem").count(), 2);
    await press(phone, "Log out everywhere");
    for (const page of [phone, laptop]) {
      await page.goto(SHOP);
      await page.getByPlaceholder("Name").waitFor();
    }
  },
};

for (const [name, step] of Object.entries(steps)) {
  await step();
  console.log(name);
}
await browser.close();
