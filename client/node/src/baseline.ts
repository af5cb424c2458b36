/** Frameworks copy only enumerable string keys from what a store returns into their own session objects. */
export const BASELINE_FIELD = "sojourn.baseline";

/** What a session object was loaded from, which tells a save what the request has changed. */
export interface Baseline {
  readonly key: string;
  /** The object's contents when it was last loaded or saved. Absent before its first save. */
  seen?: string;
  /** The key's last known value. Absent until the key is known to exist. */
  stored?: string;
  /** When `stored` was read or written, by `performance.now()`. */
  storedAt?: number;
  /** Whether its last save had a conflict. Fastify saves again after an error, which must not force the refused change through. */
  hasConflict?: boolean;
}

/** Carries a baseline through such a copy, and is left out of JSON. */
class Carrier {
  toJSON(): undefined {
    return undefined;
  }
}

/** By session object or carrier. */
const baselines = new WeakMap<object, Baseline>();

export function attach(session: object, baseline: Baseline): void {
  const carrier = new Carrier();
  baselines.set(carrier, baseline);
  Reflect.set(session, BASELINE_FIELD, carrier);
}

/** Ties a baseline to the object itself, where the application can neither see nor delete it. */
export function bind(session: object, baseline: Baseline): void {
  Reflect.deleteProperty(session, BASELINE_FIELD);
  baselines.set(session, baseline);
}

export function baselineOf(session: object, key: string): Baseline | undefined {
  const baseline = baselines.get(session) ?? baselines.get(Reflect.get(session, BASELINE_FIELD) as object);
  // Logins often copy all fields to a session with a new id.
  return baseline?.key === key ? baseline : undefined;
}
