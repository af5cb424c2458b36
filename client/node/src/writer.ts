// Saves sessions so that an attempt is harmless however late or often it arrives.
//
// RESP has no request ids, so contents are only ever written by compare-and-set on an existing value. Each write adds a random id to
// the value. That keeps values from recurring, and shows a retry whether an earlier attempt was applied.

import { createHash, randomBytes } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import type { Baseline } from "./baseline.js";
import type { Cluster } from "./cluster.js";
import { type Codec, type Decoded, type Fields, isObject } from "./codec.js";
import { SojournError } from "./errors.js";
import { merge } from "./merge.js";

/** Unlike GET, GETRANGE returns the stored bytes in every namespace. */
const COMPARE_AND_SET = `
local value = redis.call('GETRANGE', KEYS[1], 0, -1)
if value == '' and redis.call('EXISTS', KEYS[1]) == 0 then return 0 end
local digest = redis.sha1hex(value)
if digest ~= ARGV[1] then return {value, digest} end
redis.call('SET', KEYS[1], unpack(ARGV, 2))
return 1`;

type Reply = 0 | 1 | [value: string, digest: string];

const WRITE_IDS_KEPT = 8;
/** After this time, the user may have moved on, and a conflicting change is taken to be the newer one. */
const LATE_AFTER_MS = 1000;

export interface Save {
  id: string;
  baseline: Baseline;
  /** The session at the time of the call. */
  text: string;
  /** Options of `SET`. */
  expiry: string[];
  /** Whether the framework has just generated the id. */
  isFresh: boolean;
  /** The generation that @fastify/session requires the stored session to have. */
  generation?: string;
  startedAt: number;
  deadline: number;
}

interface Batch {
  saves: [Save, ...Save[]];
  isStarted: boolean;
  applied: Promise<Save[]>;
}

interface Draft {
  fields: Fields;
  expiry: string[];
  applied: Save[];
}

export class Writer {
  /** Each key's newest batch. Saves that arrive during a write share the next one, instead of conflicting with each other. */
  readonly #batches = new Map<string, Batch>();

  constructor(
    private readonly cluster: Cluster,
    private readonly codec: Codec,
  ) {}

  /** Returns false if the session has ended. */
  async save(save: Save): Promise<boolean> {
    let batch = this.#batches.get(save.baseline.key);
    if (batch && !batch.isStarted) batch.saves.push(save);
    else batch = this.#enqueue(save, batch);
    return (await batch.applied).includes(save);
  }

  #enqueue(save: Save, previous?: Batch): Batch {
    const { key } = save.baseline;
    const run = async (): Promise<Save[]> => {
      batch.isStarted = true;
      try {
        return await this.#write(key, batch.saves, save.deadline);
      } finally {
        if (this.#batches.get(key) === batch) this.#batches.delete(key);
      }
    };
    const batch: Batch = { saves: [save], isStarted: false, applied: Promise.resolve(previous?.applied).then(run, run) };
    this.#batches.set(key, batch);
    return batch;
  }

  async #write(key: string, saves: Batch["saves"], deadline: number): Promise<Save[]> {
    for (const save of saves) await this.#reserve(save, deadline);
    const known = saves[0].baseline.stored ?? (await this.cluster.send<string | null>(["GET", key], deadline));
    if (known === null) return [];
    let current = await this.codec.decode(known);
    let digest = createHash("sha1").update(current.text).digest("hex");
    let retries = 0;
    let landed: Save[] | undefined;
    for (;;) {
      // A write that has landed may still lack the copies that `ack` requires. Rewriting the current value waits for them.
      const draft = landed ? { fields: current.fields, expiry: ["KEEPTTL"], applied: landed } : await this.#draft(current, saves, retries > 0);
      if (draft.applied.length === 0 || (landed && !current.text)) return [];
      const writeId = randomBytes(6).toString("base64url");
      const text = this.codec.encode(draft.fields, [writeId, ...current.writeIds].slice(0, WRITE_IDS_KEPT));
      const retriesBefore = retries;
      const command = ["EVAL", COMPARE_AND_SET, "1", key, digest, text, ...draft.expiry];
      const reply = await this.cluster.send<Reply>(command, deadline, () => retries++);
      if (reply === 0) return [];
      if (reply === 1) {
        for (const save of draft.applied) Object.assign(save.baseline, { seen: save.text, stored: text });
        return draft.applied;
      }
      const found = await this.codec.decode(reply[0]);
      if (!landed && retries > retriesBefore && (found.text === text || hasLanded(writeId, current, found))) landed = draft.applied;
      [current, digest] = [found, reply[1]];
    }
  }

  /**
   * Creates a new session's key. Only a plain SET does that without asking other regions, and a late duplicate of it could follow a
   * logout. So it writes an empty value, which this store and connect-redis read as no session.
   */
  async #reserve({ baseline, generation, isFresh }: Save, deadline: number): Promise<void> {
    if (baseline.stored !== undefined || generation !== undefined) return;
    const lifetimeMs = Math.ceil(Math.max(deadline - performance.now(), 0)) + 60_000;
    const command = ["SET", baseline.key, "", "PX", String(lifetimeMs), ...(isFresh ? [] : ["NX"])];
    await this.cluster.send(command, deadline);
    baseline.stored = "";
  }

  /** Applies saves to a value, in order. */
  async #draft(current: Decoded, saves: Save[], isRetried: boolean): Promise<Draft> {
    const draft: Draft = { fields: current.fields, expiry: ["KEEPTTL"], applied: [] };
    for (const save of saves) {
      const isFirst = draft.applied.length === 0;
      const seen = draft.applied.findLast((earlier) => earlier.baseline === save.baseline)?.text ?? save.baseline.seen;
      if (isFirst && !current.text && (seen !== undefined || save.generation !== undefined)) continue;
      if (save.generation !== undefined && save.generation !== generationOf(draft.fields, save.id)) continue;
      const ours = (await this.codec.decode(save.text)).fields;
      const isRegenerated = save.generation !== undefined && save.generation !== generationOf(ours, save.id);
      if (seen === undefined || isRegenerated || (isFirst && seen === current.text)) {
        draft.fields = ours;
      } else {
        const isLate = isRetried || performance.now() - save.startedAt > LATE_AFTER_MS;
        draft.fields = merge((await this.codec.decode(seen)).fields, ours, draft.fields, isLate ? "theirs" : "ours");
      }
      // The lifetime goes with the cookie that it was computed from.
      if (isDeepStrictEqual(draft.fields.cookie, ours.cookie)) draft.expiry = save.expiry;
      draft.applied.push(save);
    }
    return draft;
  }
}

/** Whether an unanswered write over `expected` was applied before the session became `found`. */
function hasLanded(writeId: string, expected: Decoded, found: Decoded): boolean {
  if (found.writeIds.includes(writeId)) return true;
  if (found.writeIds.some((id) => id === expected.writeIds[0])) return false;
  throw new SojournError("OUTCOME_UNKNOWN", "a save was interrupted, and the session has been rewritten since; reload it before saving again");
}

function generationOf(fields: Fields, id: string): unknown {
  const metadata = fields.__fastifySessionMetadata;
  return (isObject(metadata) ? metadata.generation : undefined) ?? id;
}
