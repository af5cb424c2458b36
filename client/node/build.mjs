// Builds dist/. npm runs this before it packs this directory or installs it into an application.

import { execSync } from "node:child_process";
import { cpSync, existsSync, readdirSync, rmSync } from "node:fs";

const COMPILER = "node_modules/typescript/bin/tsc";
const DEGRADED = "../../deploy/examples/express/sojourn-degraded";

// In neither case does npm install the compiler. The flags override settings inherited from the calling npm.
if (!existsSync(COMPILER)) execSync("npm ci --prefix . --include=dev --ignore-scripts --no-audit --no-fund", { stdio: "inherit" });
rmSync("dist", { recursive: true, force: true });
execSync(`node ${COMPILER}`, { stdio: "inherit" });

// Degraded mode is also a package of its own, for other stores. Both are made from one source.
for (const name of readdirSync(DEGRADED)) {
  if (/\.(js|d\.ts|md)$/.test(name)) cpSync(`${DEGRADED}/${name}`, `dist/degraded/${name}`);
}
