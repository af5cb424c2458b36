import { randomBytes } from "node:crypto";

/** How many ids a stored value lists. */
export const WRITE_IDS_KEPT = 8;
/** Forgetting an id is safe: it can only turn a delayed save into a reported conflict. */
const GENERATION_SIZE = 20_000;

/** Issues write ids and recognises the recent ones. A store writes each session in call order, so this orders saves without a clock. */
export class WriteIds {
  #recent = new Set<string>();
  #older = new Set<string>();

  next(): string {
    if (this.#recent.size >= GENERATION_SIZE) [this.#older, this.#recent] = [this.#recent, new Set()];
    const id = randomBytes(6).toString("base64url");
    this.#recent.add(id);
    return id;
  }

  /** Whether this store made all writes between two values, given their ids, newest first. */
  wroteAllBetween(before: string[], after: string[]): boolean {
    const count = before[0] === undefined ? after.length : after.indexOf(before[0]);
    return count > 0 && count < WRITE_IDS_KEPT && after.slice(0, count).every((id) => this.#recent.has(id) || this.#older.has(id));
  }
}
