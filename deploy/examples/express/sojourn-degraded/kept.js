// What requests change while the store is away, and how a browser keeps it until the store is back. Pure functions, without IO.

"use strict";

const { createCipheriv, createDecipheriv, hkdfSync, randomBytes } = require("node:crypto");

/** How long changes are kept in the browser. */
const KEPT_FOR_MS = 3_600_000;

/** The most that browsers take as a cookie's value, less what its name needs. */
const COOKIE_BYTES_MAX = 3_900;

const SECRET_BYTES_MIN = 32;
const CIPHER = "aes-256-gcm";
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** A session's values as JSON, by key. What it says of its own cookie is none of them. */
function valuesOf(session) {
  const texts = Object.keys(session).map((key) => [key, JSON.stringify(session[key])]);
  return new Map(texts.filter(([key, json]) => key !== "cookie" && json !== undefined));
}

/** What must change in the values `before` to make them those of `after`: JSON by key, `null` for what goes. */
function difference(before, after) {
  const set = [...after].filter(([key, json]) => before.get(key) !== json);
  const gone = [...before.keys()].filter((key) => !after.has(key));
  return new Map([...set, ...gone.map((key) => [key, null])]);
}

/** Encrypts changes, bound to the session that they belong to, so that nobody reads, alters or moves them. */
class Seal {
  #keys;

  /** The first of `secrets` seals, all of them open. */
  constructor(secrets) {
    if (!secrets.length || secrets.some((secret) => !secret || Buffer.byteLength(secret) < SECRET_BYTES_MIN)) {
      throw new TypeError(`the secret for degraded sessions needs ${SECRET_BYTES_MIN} bytes: openssl rand -hex 32`);
    }
    this.#keys = secrets.map((secret) => Buffer.from(hkdfSync("sha256", secret, "", "sojourn degraded sessions", 32)));
  }

  /** The text of a cookie; `null` if the changes are too large for one. */
  seal(changes, session) {
    const rows = [...changes].map(([key, { json, over, hasLost }]) => [key, json, over, hasLost]);
    const nonce = randomBytes(NONCE_BYTES);
    const cipher = createCipheriv(CIPHER, this.#keys[0], nonce, { authTagLength: TAG_BYTES }).setAAD(Buffer.from(session));
    const sealed = [cipher.update(JSON.stringify([Date.now(), rows])), cipher.final()];
    const text = Buffer.concat([nonce, ...sealed, cipher.getAuthTag()]).toString("base64url");
    return text.length <= COOKIE_BYTES_MAX ? text : null;
  }

  /** What a browser kept: nothing, if it is altered, too old, or of another session. */
  open(text, session) {
    const bytes = Buffer.from(text, "base64url");
    if (bytes.length < NONCE_BYTES + TAG_BYTES) return new Map();
    const [nonce, sealed, tag] = [bytes.subarray(0, NONCE_BYTES), bytes.subarray(NONCE_BYTES, -TAG_BYTES), bytes.subarray(-TAG_BYTES)];
    for (const key of this.#keys) {
      try {
        const cipher = createDecipheriv(CIPHER, key, nonce, { authTagLength: TAG_BYTES }).setAAD(Buffer.from(session)).setAuthTag(tag);
        const [keptAt, rows] = JSON.parse(Buffer.concat([cipher.update(sealed), cipher.final()]));
        // Rows of earlier versions end after the JSON.
        const changes = rows.map(([key, json, over = null, hasLost = false]) => [key, { json, over, hasLost }]);
        return new Map(Date.now() - keptAt <= KEPT_FOR_MS ? changes : []);
      } catch {
        // Another key may have sealed it.
      }
    }
    return new Map();
  }
}

module.exports = { KEPT_FOR_MS, Seal, difference, valuesOf };
