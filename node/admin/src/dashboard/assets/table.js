// Tables that stay short however much there is: the first rows, a field to find others, and all of them on request.

import { h } from "./dom.js";
import { count } from "./format.js";

/** A phone shows few at a time. */
const ROWS = matchMedia("(max-width: 44rem)").matches ? 4 : 12;

const isEmpty = (cell) => cell === null || cell === undefined || cell === false || (Array.isArray(cell) && cell.every(isEmpty));

/**
 * A table. `columns` are `[heading, cell of a row, is it a number]`; `rows` have a `key`, by which they are found. `redraw` is
 * called when somebody looks for others.
 */
export class Table {
  constructor(caption, columns, redraw) {
    Object.assign(this, { caption, columns, redraw, wanted: "", all: false, filterAbove: ROWS });
  }

  /** The rows that pass the filter. A filter whose field is no longer shown does not apply. */
  matching(rows) {
    return rows.length > this.filterAbove ? rows.filter(({ key }) => key.toLowerCase().includes(this.wanted)) : rows;
  }

  view(rows) {
    const found = this.matching(rows);
    const shown = this.all ? found : found.slice(0, ROWS);
    const isLong = rows.length > this.filterAbove;
    // Who may do nothing needs no column for it.
    const columns = this.columns.filter(([, cell]) => shown.some((row) => !isEmpty(cell(row))));
    return [
      isLong && h("input", { key: "find", type: "search", "aria-label": `Filter: ${this.caption}`, placeholder: `Filter ${count(rows.length)} rows`, oninput: (event) => this.find(event.target.value) }),
      h("div", { key: "rows", class: "scrolls", tabindex: isLong ? 0 : null, role: isLong ? "region" : null, "aria-label": isLong ? `${this.caption}, table` : null },
        h("table", null,
          h("caption", null, this.caption),
          h("thead", null, h("tr", null, columns.map(([heading, , number]) => h("th", { scope: "col", class: number && "number" }, heading)))),
          h("tbody", null, shown.map((row) => h("tr", { key: row.key }, columns.map((column, at) => this.cell(column, at, row))))))),
      found.length > shown.length &&
        h("button", { key: "more", type: "button", onclick: () => this.showAll() }, `Show all ${count(found.length)}`),
      found.length === 0 && h("p", { key: "none", class: "soft" }, rows.length > 0 ? "No matches." : "No data."),
    ];
  }

  /** The first cell names the row. On narrow screens each says what it is. */
  cell([heading, cell, number], at, row) {
    const attributes = { "data-of": heading, class: number && "number" };
    return at === 0 ? h("th", { ...attributes, scope: "row" }, cell(row)) : h("td", attributes, cell(row));
  }

  find(text) {
    this.wanted = text.trim().toLowerCase();
    this.redraw();
  }

  showAll() {
    this.all = true;
    this.redraw();
  }
}
