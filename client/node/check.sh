#!/usr/bin/env bash
# Lints, builds and packs the package, installs the archive outside the checkout, and tests it there against real nodes.
# SOJOURN_BIN names the server (default: target/debug/sojourn). Arguments select test files, such as store.test.mjs.
set -euo pipefail
package=$(cd "$(dirname "$0")" && pwd)
SOJOURN_BIN=$(realpath -m "${SOJOURN_BIN:-$package/../../target/debug/sojourn}")
export SOJOURN_BIN npm_config_audit=false npm_config_fund=false npm_config_loglevel=error npm_config_prefer_offline=true
[ -x "$SOJOURN_BIN" ] || { echo "$SOJOURN_BIN is missing: run cargo build, or set SOJOURN_BIN" >&2; exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cd "$package"
npm ci --include=dev --include=optional --ignore-scripts
node_modules/.bin/eslint --max-warnings=0 src
npm pack --pack-destination "$work"

cp test/*.* "$work"
cd "$work"
npm install --no-save --ignore-scripts ./sojourn-session-*.tgz
# Applications compile with TypeScript 7, or with 6 for the sake of their linters.
for compiler in @typescript/native typescript; do
    node "$package/node_modules/$compiler/bin/tsc" --noEmit --strict --skipLibCheck --target es2025 --lib es2025 --module nodenext types.mts types.cts
done
[ $# -gt 0 ] || set -- ./*.test.mjs
TMPDIR=$work node --test --test-concurrency=2 --test-timeout=600000 --test-reporter=spec "$@"
echo "the Node package passed in $SECONDS s"
