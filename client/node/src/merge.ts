import { isDeepStrictEqual } from "node:util";
import { type Fields, isObject, memberAt } from "./codec.js";

/** express-session derives `originalMaxAge` from the clock at each renewal, so it drifts. */
const MAX_AGE_DRIFT_MS = 1000;

/** Decides a field that two saves have changed to different values. A conflict keeps their value, and fails our save. */
export type Resolver = (name: string, base: unknown, ours: unknown, theirs: unknown) => "ours" | "theirs" | "conflict";

export interface Merged {
  fields: Fields;
  /** The fields whose changes were refused. */
  conflicts: string[];
}

/** Applies the top-level changes from `base` to `ours` to `theirs`. */
export function merge(base: Fields, ours: Fields, theirs: Fields, resolve: Resolver): Merged {
  const before = new Map(Object.entries(base));
  const after = new Map(Object.entries(ours));
  const merged = new Map(Object.entries(theirs));
  const conflicts: string[] = [];
  for (const name of new Set([...before.keys(), ...after.keys()])) {
    const [old, our, their] = [before.get(name), after.get(name), merged.get(name)];
    if (isDeepStrictEqual(old, our) || isDeepStrictEqual(our, their)) continue;
    const winner = isDeepStrictEqual(old, their) ? "ours" : resolve(name, old, our, their);
    if (winner === "conflict") conflicts.push(name);
    if (winner !== "ours") continue;
    if (after.has(name)) merged.set(name, our);
    else merged.delete(name);
  }
  return { fields: Object.fromEntries(merged), conflicts };
}

/** The resolver of a prompt save. It wins, except that it counts as earlier than a save that has removed the user. */
export function promptResolver(userPath: string): Resolver {
  const paths = (userPath ? [userPath] : ["user", "passport.user"]).map((path) => path.split("."));
  return (name, base, _ours, theirs) => {
    const isRemoved = ([first, ...rest]: string[]): boolean => first === name && !isEmpty(memberAt(base, rest)) && isEmpty(memberAt(theirs, rest));
    return paths.some(isRemoved) ? "theirs" : "ours";
  };
}

/**
 * The resolver of a delayed save, which must not overwrite what the user has done since. Any removal may be a logout, so it outranks
 * the order of the saves. `mayBeNewer` says whether a field's value may come from a save that began after this one.
 */
export function lateResolver(mayBeNewer: (name: string) => boolean): Resolver {
  return (name, base, ours, theirs) => {
    if (name === "cookie") {
      if (isRenewal(theirs, ours)) return mayBeNewer(name) ? "theirs" : "ours";
      if (isRenewal(base, ours)) return "theirs";
      return isRenewal(base, theirs) || !mayBeNewer(name) ? "ours" : "conflict";
    }
    if (isEmpty(ours) && !isEmpty(base)) return "ours";
    return mayBeNewer(name) || undoesRemoval(base, ours, theirs) ? "conflict" : "ours";
  };
}

function isEmpty(value: unknown): boolean {
  return !value || isDeepStrictEqual(value, {});
}

/** Whether `ours` would restore something that `theirs` has emptied, at any depth. */
function undoesRemoval(base: unknown, ours: unknown, theirs: unknown): boolean {
  if (isEmpty(base) || isEmpty(ours)) return false;
  if (isEmpty(theirs)) return true;
  if (!isObject(base) || !isObject(ours) || !isObject(theirs)) return false;
  return Object.keys(base).some((name) => undoesRemoval(base[name], ours[name], theirs[name]));
}

/** Whether a cookie differs only as the frameworks change it in every request. */
function isRenewal(before: unknown, after: unknown): boolean {
  if (!isObject(before) || !isObject(after)) return false;
  const times = { expires: null, originalMaxAge: null };
  const driftMs = Math.abs(Number(before.originalMaxAge ?? 0) - Number(after.originalMaxAge ?? 0));
  return driftMs < MAX_AGE_DRIFT_MS && isDeepStrictEqual({ ...before, ...times }, { ...after, ...times });
}
