#!/usr/bin/env bash
# Tests deploy/haproxy/haproxy.cfg with real HAProxy and real nodes, on the loopback. Needs no privileges.
set -euo pipefail
[ -x "${1:-}" ] || { echo "usage: [BASE_PORT=PORT] $0 SOJOURN_BINARY [NODES_PER_REGION]" >&2; exit 2; }
PATH=$PATH:/usr/sbin
command -v haproxy >/dev/null || { echo "haproxy is missing: run deploy/tests/tools.sh" >&2; exit 2; }
exec python3 -u "$(dirname "$0")/haproxy.py" "$(realpath "$1")" "${2:-1}"
