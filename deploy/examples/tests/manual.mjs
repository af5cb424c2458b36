// Reads the setups from docs/frameworks, so that the tests run what users copy.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

/** The text under a heading, up to the next heading. */
export class Section {
  constructor(page, heading) {
    this.name = `section "${heading}" of docs/frameworks/${page}.md`;
    this.text = readFileSync(`frameworks/${page}.md`, "utf8").split(/^#{2,} /m).find((section) => section.startsWith(`${heading}\n`));
    assert.ok(this.text, `there is no ${this.name}`);
  }

  /** The first group of each match. There must be a match. */
  find(pattern) {
    const found = [...this.text.matchAll(pattern)].map((match) => match[1]);
    assert.ok(found.length > 0, `${this.name} has nothing like ${pattern}`);
    return found;
  }

  /** The fenced code blocks in a language. */
  code(language) {
    return this.find(new RegExp(`^\`\`\`${language}\\n([^]*?)^\`\`\``, "gm"));
  }

  /** The flags of the commands that configure the namespace. */
  namespaceFlags() {
    return [...this.text.matchAll(/^sojourn namespace set default (.*)/gm)].map((match) => match[1]);
  }
}

/** Replaces the address of the development cluster, or a list of its addresses. */
export function pointAt(url, code) {
  const addresses = /redis:\/\/127\.0\.0\.1:7401(", "redis:[^"]*)*/;
  assert.match(code, addresses);
  return code.replace(addresses, url);
}
