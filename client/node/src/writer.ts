// Saves sessions so that an attempt is harmless however late or often it arrives.
//
// RESP has no request ids, so contents are only ever written by compare-and-set on an existing value. Each write adds a random id to
// the value. That keeps values from recurring, and shows a retry whether an earlier attempt was applied.

import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import type { Baseline } from "./baseline.js";
import type { Cluster } from "./cluster.js";
import { type Codec, type Decoded, type Fields, isObject } from "./codec.js";
import type { EndedSessions } from "./ended.js";
import { SojournError } from "./errors.js";
import { lateResolver, merge, type Resolver } from "./merge.js";
import { WRITE_IDS_KEPT, WriteIds } from "./write-ids.js";

/** Unlike GET, GETRANGE returns the stored bytes in every namespace. */
const COMPARE_AND_SET = `
local value = redis.call('GETRANGE', KEYS[1], 0, -1)
if value == '' and redis.call('EXISTS', KEYS[1]) == 0 then return 0 end
local digest = redis.sha1hex(value)
if digest ~= ARGV[1] then return {value, digest} end
redis.call('SET', KEYS[1], unpack(ARGV, 2))
return 1`;

type Reply = 0 | 1 | [value: string, digest: string];

/** After this time, the user may have moved on, and a conflicting change may be the newer one. */
const LATE_AFTER_MS = 1000;

export interface Save {
  id: string;
  baseline: Baseline;
  /** The session at the time of the call. */
  text: string;
  /** The key's last known value at the time of the call. */
  stored?: string;
  /** Options of `SET`. */
  expiry: string[];
  /** Whether the framework has just generated the id. */
  isFresh: boolean;
  /** The generation that @fastify/session requires the stored session to have. */
  generation?: string;
  startedAt: number;
  deadline: number;
}

/** A save that was written, except for the fields in `conflicts`. */
interface Applied {
  save: Save;
  conflicts: string[];
}

interface Batch {
  saves: [Save, ...Save[]];
  isStarted: boolean;
  applied: Promise<Applied[]>;
}

interface Draft {
  fields: Fields;
  expiry: string[];
  applied: Applied[];
}

export class Writer {
  /** Each key's newest batch. Saves that arrive during a write share the next one, instead of conflicting with each other. */
  readonly #batches = new Map<string, Batch>();
  readonly #writeIds = new WriteIds();

  constructor(
    private readonly cluster: Cluster,
    private readonly codec: Codec,
    private readonly ended: EndedSessions,
    private readonly promptResolver: Resolver,
  ) {}

  /** Returns false if the session has ended. Throws if a change was not stored for any other reason. */
  async save(save: Save): Promise<boolean> {
    let batch = this.#batches.get(save.baseline.key);
    if (batch && !batch.isStarted) batch.saves.push(save);
    else batch = this.#enqueue(save, batch);
    const applied = (await batch.applied).find((entry) => entry.save === save);
    if (applied?.conflicts.length) {
      const cause = `another request changed ${applied.conflicts.join(", ")} too`;
      throw new SojournError("CONFLICT", `a delayed save was not stored in full, because ${cause}; reload the session before saving again`);
    }
    if (!applied && save.baseline.seen === undefined && save.generation === undefined) {
      throw new SojournError("CONFLICT", "a new session was deleted, or lost in a failover, during its first save; start another session");
    }
    return applied !== undefined;
  }

  #enqueue(save: Save, previous?: Batch): Batch {
    const { key } = save.baseline;
    const run = async (): Promise<Applied[]> => {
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

  async #write(key: string, saves: Batch["saves"], deadline: number): Promise<Applied[]> {
    for (const save of saves) await this.#reserve(save, deadline);
    const known = saves[0].baseline.stored ?? (await this.cluster.send<string | null>(["GET", key], deadline));
    if (known === null) return [];
    let current = await this.codec.decode(known);
    let digest = createHash("sha1").update(current.text).digest("hex");
    let retries = 0;
    let resumable = saves[0].baseline.storedAt;
    let landed: Applied[] | undefined;
    for (;;) {
      // A write that has landed may still lack the copies that `ack` requires. Rewriting the current value waits for them.
      const draft = landed ? { fields: current.fields, expiry: ["KEEPTTL"], applied: landed } : await this.#draft(current, saves, retries > 0);
      if (draft.applied.length === 0 || (landed && !current.text)) return [];
      const writeId = this.#writeIds.next();
      const text = this.codec.encode(draft.fields, [writeId, ...current.writeIds].slice(0, WRITE_IDS_KEPT));
      const retriesBefore = retries;
      const command = ["EVAL", COMPARE_AND_SET, "1", key, digest, text, ...draft.expiry];
      const reply = await this.cluster.send<Reply>(command, deadline, () => retries++);
      if (reply === 0) {
        const [, seconds] = saves[0].expiry;
        if (landed || resumable === undefined || !seconds) return [];
        await this.ended.resume(key, current.text, seconds, resumable, deadline);
        resumable = undefined;
        continue;
      }
      if (reply === 1) {
        const written = { stored: text, storedAt: performance.now(), hasConflict: false };
        for (const { save, conflicts } of draft.applied) {
          Object.assign(save.baseline, conflicts.length > 0 ? { hasConflict: true } : { seen: save.text, ...written });
        }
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
      const earlier = draft.applied.filter((entry) => entry.save.baseline === save.baseline);
      const seen = earlier.findLast((entry) => entry.conflicts.length === 0)?.save.text ?? save.baseline.seen;
      if (isFirst && !current.text && (seen !== undefined || save.generation !== undefined)) continue;
      if (save.generation !== undefined && save.generation !== generationOf(draft.fields, save.id)) continue;
      const ours = (await this.codec.decode(save.text)).fields;
      const isRegenerated = save.generation !== undefined && save.generation !== generationOf(ours, save.id);
      let conflicts: string[] = [];
      if (seen === undefined || isRegenerated || (isFirst && seen === current.text)) {
        draft.fields = ours;
      } else {
        const hasConflict = save.baseline.hasConflict || earlier.some((entry) => entry.conflicts.length > 0);
        const isLate = isRetried || hasConflict || performance.now() - save.startedAt > LATE_AFTER_MS;
        const resolver = isLate ? await this.#lateResolver(save, current) : this.promptResolver;
        ({ fields: draft.fields, conflicts } = merge((await this.codec.decode(seen)).fields, ours, draft.fields, resolver));
      }
      // The lifetime goes with the cookie that it was computed from.
      if (isDeepStrictEqual(draft.fields.cookie, ours.cookie)) draft.expiry = save.expiry;
      draft.applied.push({ save, conflicts });
    }
    return draft;
  }

  async #lateResolver(save: Save, current: Decoded): Promise<Resolver> {
    const known = await this.codec.decode(save.stored ?? "");
    const isInOrder = this.#writeIds.wroteAllBetween(known.writeIds, current.writeIds);
    return lateResolver((name) => !isInOrder && !isDeepStrictEqual(known.fields[name], current.fields[name]));
  }
}

/** Whether an unanswered write over `expected` was applied before the session became `found`. */
function hasLanded(writeId: string, expected: Decoded, found: Decoded): boolean {
  if (found.writeIds.includes(writeId)) return true;
  if (found.writeIds.some((id) => id === expected.writeIds[0])) return false;
  throw new SojournError("OUTCOME_UNKNOWN", "a save was interrupted, and the session has been rewritten since; reload it before saving again");
}

/** Whether @fastify/session has replaced `generation` by a session that keeps nothing of it. */
export function isBlankSuccessor(fields: Fields, id: string, generation: string): boolean {
  return generationOf(fields, id) !== generation && Object.keys(fields).every((name) => ["cookie", "__fastifySessionMetadata"].includes(name));
}

function generationOf(fields: Fields, id: string): unknown {
  const metadata = fields.__fastifySessionMetadata;
  return (isObject(metadata) ? metadata.generation : undefined) ?? id;
}
