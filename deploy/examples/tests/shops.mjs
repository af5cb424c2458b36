// One small shop in each framework, with the session settings of docs/frameworks. Each page answers with JSON:
//
//   /login/USER     logs in
//   /               { user, cart, orders }
//   /cart/ITEM      adds to `cart`, which is in the session
//   /orders/ITEM    adds to `orders`, a key of the user's that is saved only if its lock is still held

import { mkdirSync, writeFileSync } from "node:fs";
import { pointAt, Section } from "./manual.mjs";
import { serve } from "./sites.mjs";

export const PASSWORD = "a-long-password";

const urlOf = ({ name, db }, host) => `redis://${name}:${PASSWORD}@${host}/${db}`;

function startExpress(shop, host, client) {
  const setup = pointAt(urlOf(shop, host), shop.section.code("js")[0]);
  writeFileSync(`${shop.name}.mjs`, `import { app, open } from "./shops/express.mjs";\n${setup}open(${client});\n`);
  return serve(shop.name, `node ${shop.name}.mjs`);
}

function startDjango(shop, host, moreSettings = []) {
  const [settings, engine] = shop.section.code("python");
  mkdirSync(shop.name, { recursive: true });
  writeFileSync(`${shop.name}/settings.py`, pointAt(urlOf(shop, host), settings) + moreSettings.join("\n"));
  writeFileSync(`${shop.name}/sessions.py`, engine);
  return serve(shop.name, "venv/bin/python -B shops/django_shop.py", { PYTHONPATH: shop.name });
}

const startDjangoWithItsOwnEngine = (shop, host) => startDjango(shop, host, ['SESSION_ENGINE = "django.contrib.sessions.backends.cache"']);

function startLaravel({ name, db, section }, host) {
  return serve(name, "php -S 127.0.0.1:$PORT shops/laravel.php", {
    SESSION_DRIVER: section.find(/^SESSION_DRIVER=(\w+)/gm)[0],
    // Laravel 8 ignores a URL's user name.
    REDIS_URL: `redis://${host}/${db}?password[]=${name}&password[]=${PASSWORD}`,
    READ_TIMEOUT: section.find(/'read_timeout' => (\d+)/g)[0],
  });
}

function startPhp({ name, db, section }, host) {
  const settings = section.find(/^(session\..*)/gm).join("\n").replace("127.0.0.1:7401?", `${host}?database=${db}&auth[]=${name}&auth[]=${PASSWORD}&`);
  writeFileSync("shops/session.ini", settings);
  writeFileSync("shops/session.php", `<?php\n${section.code("php")[0]}`);
  // The leading colon keeps the default directory, which loads phpredis.
  return serve(name, "php -S 127.0.0.1:$PORT shops/plain.php", { PHP_INI_SCAN_DIR: ":shops" });
}

/**
 * Each has a namespace and a user of its name. A server that `isSerial` handles one request at a time, so each visitor needs its own.
 * A shop that `hidesErrors` takes a failed read for a missing session.
 */
export const SHOPS = [
  { name: "node-package", source: ["express", "Set up"], lists: ["cart"], start: (shop, host) => startExpress(shop, host, "") },
  { name: "connect-redis", source: ["express", "With connect-redis"], lists: ["cart", "orders"], start: (shop, host) => startExpress(shop, host, "client") },
  { name: "django-settings", source: ["django", "Without the package"], lists: ["cart", "orders"], start: startDjangoWithItsOwnEngine, hidesErrors: true },
  { name: "django-engine", source: ["django", "Without the package"], lists: ["cart", "orders"], start: startDjango },
  { name: "laravel", source: ["laravel", "Set up"], lists: ["cart", "orders"], start: startLaravel, isSerial: true },
  { name: "php", source: ["php", "Set up"], lists: ["cart"], start: startPhp, isSerial: true },
].map((shop, index) => ({ ...shop, db: index + 1, section: new Section(...shop.source) }));
