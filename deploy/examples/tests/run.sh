#!/usr/bin/env bash
# Tests the examples, and small sites on other frameworks, against real nodes. Needs what `.ci/install --full` installs.
# SOJOURN_BIN names the server (default: target/debug/sojourn). Arguments go to `node --test`, such as restart.test.mjs.
set -euo pipefail
root=$(cd "$(dirname "$0")/../../.." && pwd)
SOJOURN_BIN=$(realpath "${SOJOURN_BIN:-$root/target/debug/sojourn}")
export SOJOURN_BIN PATH=$PATH:/usr/sbin npm_config_audit=false npm_config_fund=false npm_config_loglevel=error
work=$root/target/framework-tests
mkdir -p "$work/express"
cd "$work"

cp -r "$root"/deploy/examples/{django,flask,laravel,tests/*} "$root"/client/node/test/{cluster.mjs,package*.json} "$root"/{deploy/haproxy/haproxy.cfg,docs/frameworks} .
cp "$root"/deploy/examples/express/*.{js,css} express
(cd "$root/client/node" && npm pack --silent --pack-destination "$work")
npm install --no-save --ignore-scripts ./sojourn-session-*.tgz passport@0.7.0 playwright-core@1.66.1 axe-core@4.14.2
[ -d venv ] || python3 -m venv venv
# The requirements name the Python package by a relative path.
(cd "$root/deploy/examples/django" && "$work/venv/bin/pip" install --quiet --disable-pip-version-check -r requirements.txt -r ../flask/requirements.txt)

[ $# -gt 0 ] || set -- ./*.test.mjs
node --test --test-concurrency=1 --test-timeout=600000 --test-reporter=spec "$@"
