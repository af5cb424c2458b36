import { isDeepStrictEqual } from "node:util";
import type { Fields } from "./codec.js";

/** Applies the top-level changes from `base` to `ours` to `theirs`. `winner` decides fields that both have changed. */
export function merge(base: Fields, ours: Fields, theirs: Fields, winner: "ours" | "theirs"): Fields {
  const before = new Map(Object.entries(base));
  const after = new Map(Object.entries(ours));
  const merged = new Map(Object.entries(theirs));
  for (const name of new Set([...before.keys(), ...after.keys()])) {
    if (isDeepStrictEqual(before.get(name), after.get(name))) continue;
    if (winner === "theirs" && !isDeepStrictEqual(before.get(name), merged.get(name))) continue;
    if (after.has(name)) merged.set(name, after.get(name));
    else merged.delete(name);
  }
  return Object.fromEntries(merged);
}
