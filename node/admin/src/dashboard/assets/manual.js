// Shows a runbook, or another page of the manual that is built into the node: `manual?page=docs/runbooks/nodes.md`.

import { h, render } from "./dom.js";
import { markdown } from "./markdown.js";

/** Only paths of this form are fetched, so that a crafted link cannot display other responses of the node. */
const PAGE = /^docs\/([\w-]+\/)*[\w-]+\.md$/;

let page = new URLSearchParams(location.search).get("page") ?? "docs/runbooks/README.md";

/**
 * Where a link in the page leads; `null` for files outside the manual.
 * @param {string} target
 * @returns {string | null}
 */
function resolve(target) {
  if (/^(#|https?:)/.test(target)) return target;
  const { pathname, hash } = new URL(target, `${location.origin}/${page}`);
  return PAGE.test(pathname.slice(1)) ? `manual?page=${pathname.slice(1)}${hash}` : null;
}

/** @type {(title: string, advice: string) => object[]} */
const failure = (title, advice) => [h("h1", null, title), h("p", null, advice)];

/** @returns {Promise<object[]>} */
async function content() {
  if (!PAGE.test(page)) return failure("Page not found", "This address does not name a page of the manual.");
  const response = await fetch(page).catch(() => null);
  if (!response) return failure("The node is not responding", "Open this page on another node.");
  // The links of a page that has moved are relative to its new folder.
  if (response.redirected) page = response.url.slice(response.url.lastIndexOf("/docs/") + 1);
  if (response.ok) return markdown(await response.text(), resolve);
  const advice = `Nodes serve the runbooks and the pages they link to. Read ${page} in the release archive, or under /usr/share/doc/sojourn.`;
  return failure("Page not built in", advice);
}

render(document.querySelector("main"), await content());
document.title = `${document.querySelector("h1")?.textContent} – Sojourn`;
// The heading did not exist yet when the browser looked for it.
document.getElementById(location.hash.slice(1))?.scrollIntoView({ behavior: "instant" });
