export { SojournError } from "./errors.js";
export type { Serializer, SojournStoreOptions } from "./options.js";
export { SojournStore } from "./store.js";
export type { Device, EndReason } from "./users.js";
