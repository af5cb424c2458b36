// How what a browser has kept meets what the store has. Pure functions, without IO.
//
// A change is `{ json, over, hasLost }`: the value or `null` if it was removed, the mark of the saved value from which it was made or
// `null` if none was read, and whether some of it has lost a merge. It replaces the saved value only if it was made from that very
// one. Otherwise members of objects and arrays are united, and where that does not help, one side wins.

"use strict";

const { createHash } = require("node:crypto");
const { isDeepStrictEqual } = require("node:util");

/** Tells a value from others in few bytes, since a cookie has no room for it. */
const mark = (json) => (json === undefined ? null : createHash("sha256").update(json).digest("base64url").slice(0, 11));

const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);

/** Both values as one, and whether some of `kept` has lost. Doing it again adds nothing: a browser may send its cookie twice. */
function united(saved, kept, keptWins) {
  if (Array.isArray(saved) && Array.isArray(kept)) {
    const more = [...kept];
    for (const member of saved) {
      const same = more.findIndex((other) => isDeepStrictEqual(other, member));
      if (same >= 0) more.splice(same, 1);
    }
    return [[...saved, ...more], false];
  }
  if (isObject(saved) && isObject(kept)) {
    // A map, since visitors may choose names such as `__proto__`.
    const all = new Map(Object.entries(saved));
    let hasLost = false;
    for (const [name, member] of Object.entries(kept)) {
      const [value, lost] = all.has(name) ? united(all.get(name), member, keptWins) : [member, false];
      all.set(name, value);
      hasLost ||= lost;
    }
    return [Object.fromEntries(all), hasLost];
  }
  return keptWins ? [kept, false] : [saved, !isDeepStrictEqual(saved, kept)];
}

/** Takes changes into a session. Returns those that have lost, now or before. */
function merge(changes, session, keptWins) {
  const waiting = new Map();
  for (const [key, change] of changes) {
    const saved = JSON.stringify(session[key]);
    const kept = change.json === null ? undefined : JSON.parse(change.json);
    let [value, hasLost] = [session[key], true];
    if (keptWins || !change.hasLost) {
      [value, hasLost] = mark(saved) === change.over ? [kept, false] : united(saved && JSON.parse(saved), kept, keptWins);
    }
    if (value === undefined) delete session[key];
    else session[key] = value;
    if (hasLost) waiting.set(key, { ...change, hasLost });
  }
  return waiting;
}

module.exports = { mark, merge };
