// Asks before something happens, and says what came of it.

import { h, render } from "./dom.js";

const dialog = document.getElementById("ask");
const line = document.getElementById("said");

let silence;

/** Says something for a while. */
export function say(text) {
  line.textContent = text;
  clearTimeout(silence);
  silence = setTimeout(() => (line.textContent = ""), 10_000);
}

/** The texts of a problem: what happened and what to do about it. */
export const problem = ({ message, mend }) =>
  h("div", { class: "problem", role: "alert" }, h("p", null, message), mend && h("p", { class: "soft" }, mend));

/**
 * Shows what exactly `act` will do and does it if the person agrees. `explain` gives the paragraphs, `act` what to say
 * afterwards; both may take their time.
 */
export async function confirm({ title, verb, explain, act }) {
  let [paragraphs, trouble, busy] = [null, null, false];
  const close = () => dialog.close();
  const go = async () => {
    [busy, trouble] = [true, null];
    show();
    try {
      say(await act());
      close();
    } catch (error) {
      [busy, trouble] = [false, error];
      show();
    }
  };
  const show = () =>
    render(dialog,
      h("h2", { id: "ask-title" }, title),
      paragraphs ? paragraphs.map((text) => h("p", null, text)) : h("p", { class: "soft" }, "Loading the plan…"),
      trouble && problem(trouble),
      h("div", { class: "buttons" },
        h("button", { type: "button", autofocus: true, onclick: close }, "Cancel"),
        h("button", { type: "button", class: "primary", disabled: busy || !paragraphs, onclick: go }, busy ? "Working…" : verb)));
  show();
  dialog.showModal();
  try {
    paragraphs = await explain();
  } catch (error) {
    trouble = error;
  }
  show();
}
