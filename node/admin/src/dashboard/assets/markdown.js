// Renders the subset of Markdown that the manual uses: headings, paragraphs, code, tables, lists, emphasis and links.
// It builds elements and never parses HTML, so markup in a page is shown as text.

import { h } from "./dom.js";

/** @typedef {(target: string) => string | null} Resolve Maps a link's target to an address, or to `null` if it cannot be followed. */

const INLINE = /`(?<code>[^`]+)`|\*\*(?<strong>.+?)\*\*|\*(?<em>[^\s*][^*]*)\*|!?\[(?<label>(?:`[^`]*`|[^\]`])+)\]\((?<target>[^)\s]+)\)/;

const LIST_ITEM = /^(?:[-*]|\d+\.) /;

/**
 * @param {string} text
 * @param {Resolve} resolve
 * @returns {(string | object)[]}
 */
function inline(text, resolve) {
  const match = INLINE.exec(text);
  if (!match?.groups) return [text];
  const { code, strong, em, label, target } = match.groups;
  const element = code ? h("code", null, code)
    : label ? link(inline(label, resolve), target, resolve(target))
    : h(strong ? "strong" : "em", null, inline(strong ?? em, resolve));
  return [text.slice(0, match.index), element, ...inline(text.slice(match.index + match[0].length), resolve)];
}

/** @type {(label: (string | object)[], target: string, href: string | null) => object} */
const link = (label, target, href) =>
  href ? h("a", { href }, label) : h("span", null, label, " (", h("code", null, target.replace(/^(\.\.\/)+/, "")), ")");

/**
 * The anchor of a heading, as GitHub forms it, because the manual's links rely on that.
 * @param {string} heading
 */
const anchor = (heading) => heading.toLowerCase().replace(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-");

/**
 * Removes lines from the start of `lines` while they pass `test`, and returns them.
 * @param {string[]} lines
 * @param {(line: string) => boolean} test
 */
function takeWhile(lines, test) {
  const end = lines.findIndex((line) => !test(line));
  return lines.splice(0, end < 0 ? lines.length : end);
}

/** Focusable, so that long lines can be scrolled with the keyboard. @param {string[]} lines */
const codeBlock = (lines) => h("pre", { tabindex: 0 }, h("code", null, lines.join("\n").trimEnd()));

/** @type {(lines: string[], resolve: Resolve) => object} */
function table([head, , ...rows], resolve) {
  const cells = (/** @type {string} */ row) => row.split(/(?<!\\)\|/).slice(1, -1).map((cell) => inline(cell.trim().replaceAll("\\|", "|"), resolve));
  return h("div", { class: "scrolls", tabindex: 0 },
    h("table", null,
      h("thead", null, h("tr", null, cells(head).map((cell) => h("th", { scope: "col" }, cell)))),
      h("tbody", null, rows.map((row) => h("tr", null, cells(row).map((cell) => h("td", null, cell)))))));
}

/** @type {(lines: string[], resolve: Resolve) => object} */
function list(lines, resolve) {
  const start = parseInt(lines[0], 10);
  const items = [];
  for (let marker; (marker = LIST_ITEM.exec(lines[0] ?? "")); ) {
    const indent = new RegExp(`^ {1,${marker[0].length}}`);
    const first = lines.splice(0, 1)[0].slice(marker[0].length);
    const rest = takeWhile(lines, (line) => line === "" || line.startsWith(" ")).map((line) => line.replace(indent, ""));
    items.push(h("li", null, blocks([first, ...rest], resolve)));
  }
  return Number.isNaN(start) ? h("ul", null, items) : h("ol", { start }, items);
}

/**
 * Consumes the block that `lines` start with.
 * @type {(lines: string[], resolve: Resolve) => object | null}
 */
function block(lines, resolve) {
  if (LIST_ITEM.test(lines[0])) return list(lines, resolve);
  if (lines[0].startsWith("|")) return table(takeWhile(lines, (line) => line.startsWith("|")), resolve);
  if (lines[0].startsWith("    ")) return codeBlock(takeWhile(lines, (line) => line === "" || line.startsWith("    ")).map((line) => line.slice(4)));
  const [first] = lines.splice(0, 1);
  if (first.trim() === "") return null;
  if (first.startsWith("```")) {
    const code = takeWhile(lines, (line) => !line.startsWith("```"));
    lines.shift();
    return codeBlock(code);
  }
  const heading = /^(#{1,6}) (.*)/.exec(first);
  if (heading) return h(`h${heading[1].length}`, { id: anchor(heading[2]) }, inline(heading[2], resolve));
  const rest = takeWhile(lines, (line) => line !== "" && !/^(```|#+ |\||[-*] |1\. )/.test(line));
  return h("p", null, inline([first, ...rest].join(" "), resolve));
}

/** @type {(lines: string[], resolve: Resolve) => object[]} */
function blocks(lines, resolve) {
  const all = [];
  while (lines.length > 0) all.push(block(lines, resolve));
  return all.filter((element) => element !== null);
}

/**
 * The elements of a page, for `render`.
 * @param {string} text
 * @param {Resolve} resolve
 */
export const markdown = (text, resolve) => blocks(text.replace(/^<!--[^]*?-->/gm, "").split(/\r?\n/), resolve);
