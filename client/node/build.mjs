// Builds dist/. npm runs this before it packs this directory or installs it into an application.

import { execSync } from "node:child_process";
import { cpSync, existsSync, readdirSync, rmSync } from "node:fs";

// This is TypeScript 7. The package named `typescript` is version 6, whose API typescript-eslint needs.
const COMPILER = "node_modules/@typescript/native/bin/tsc";
const DEGRADED = "../../deploy/examples/express/sojourn-degraded";

// In neither case does npm install the compiler. The flags override settings inherited from the calling npm.
// The compiler's executable is an optional dependency, one for each platform.
const INSTALL = "npm ci --prefix . --include=dev --include=optional --ignore-scripts --no-audit --no-fund";
if (!existsSync(COMPILER)) execSync(INSTALL, { stdio: "inherit" });
rmSync("dist", { recursive: true, force: true });
execSync(`node ${COMPILER}`, { stdio: "inherit" });

// Degraded mode is also a package of its own, for other stores. Both are made from one source.
for (const name of readdirSync(DEGRADED)) {
  if (/\.(js|d\.ts|md)$/.test(name)) cpSync(`${DEGRADED}/${name}`, `dist/degraded/${name}`);
}
