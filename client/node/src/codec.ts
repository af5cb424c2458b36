import type { SessionData } from "express-session";
import { BASELINE_FIELD } from "./baseline.js";
import type { Serializer } from "./options.js";

/** Added to replies by namespaces that merge saves, and never stored. */
const SERVER_NOTE = "sojourn.read";
/** Kept inside `cookie`, whose unknown members both frameworks discard: applications on connect-redis do not see it. */
const WRITE_IDS = "sojourn.writes";

export type Fields = Record<string, unknown>;

export interface Decoded {
  fields: Fields;
  /** The ids of the latest writes, newest first. */
  writeIds: string[];
  /** The value without the server's note. */
  text: string;
}

export function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null;
}

/** The member at a path, whose steps are names. */
export function memberAt(value: unknown, steps: string[]): unknown {
  return steps.reduce((member, step) => (isObject(member) ? member[step] : undefined), value);
}

/** Converts between sessions and values in the format of connect-redis. */
export class Codec {
  constructor(private readonly serializer: Serializer) {}

  async decode(text: string): Promise<Decoded> {
    const fields: unknown = text ? await this.serializer.parse(text) : {};
    if (!isObject(fields)) throw new SyntaxError("a stored value is not a session; keep other keys outside the store's prefix");
    if (SERVER_NOTE in fields) {
      delete fields[SERVER_NOTE];
      text = this.encode(fields);
    }
    const cookie = isObject(fields.cookie) ? fields.cookie : {};
    const ids = cookie[WRITE_IDS];
    delete cookie[WRITE_IDS];
    return { fields, writeIds: typeof ids === "string" ? ids.split(" ") : [], text };
  }

  encode(session: object, writeIds?: string[]): string {
    const fields = Object.fromEntries(Object.entries(session as Fields).filter(([name]) => name !== BASELINE_FIELD));
    if (writeIds && isObject(fields.cookie)) fields.cookie = { ...fields.cookie, [WRITE_IDS]: writeIds.join(" ") };
    return this.serializer.stringify(fields as unknown as SessionData);
  }
}
