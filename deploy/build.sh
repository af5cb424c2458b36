#!/usr/bin/env bash
# Builds target/dist/sojourn as the packages have it: the profile `dist`, optimised by a profile of typical requests.
#
#     deploy/build.sh [BASE_PORT]
#
# It builds twice, and in between loads clusters on the loopback, on the ports from BASE_PORT (27400) on. Needs redis-benchmark, and the
# llvm-profdata of the compiler's LLVM: that of `rustup component add llvm-tools`, or the one that LLVM_PROFDATA names.
set -euo pipefail
cd "$(dirname "$0")/.."
port=${1:-27400} work=$PWD/target/pgo
profdata=${LLVM_PROFDATA:-$(rustc --print target-libdir)/../bin/llvm-profdata}

refuse() { echo "build.sh: $1" >&2; exit 2; }
[[ $port =~ ^[0-9]+$ ]] || refuse "usage: deploy/build.sh [BASE_PORT]"
command -v redis-benchmark >/dev/null || refuse "redis-benchmark is missing: install redis-tools"
command -v "$profdata" >/dev/null || refuse "llvm-profdata is missing: run \`rustup component add llvm-tools\`"

# Usage: build FLAG [FLAGS OF THE LAST STEP]. Crates that the load does not reach get no flag, or they would be optimised for size.
build() {
    # Symbol names depend on the wrapper's path, so both builds have the same one. Cargo does not notice that its text changes.
    cat >"$work/rustc" <<WRAPPER
#!/usr/bin/env bash
[[ " \$* " == *" --crate-name sojourn "* ]] && exec "\$@" "$1" ${2:-}
[[ " \$* " =~ " --crate-name sojourn_"(core|proto|storage|consensus|cluster|gateway|resp|node)" " ]] && exec "\$@" "$1"
exec "\$@"
WRAPPER
    chmod +x "$work/rustc"
    cargo clean --quiet --profile dist --workspace
    RUSTC_WORKSPACE_WRAPPER=$work/rustc cargo build --profile dist --bin sojourn
}

# Usage: load PORT CONNECTIONS PIPELINE REQUESTS COMMAND...
load() { redis-benchmark -q -p "$1" -r 20000 -c "$2" -P "$3" -n "$4" "${@:5}" >/dev/null; }

# Usage: train REGIONS. Most requests are page views, through the leaders and through followers.
train() {
    local key=sess:0123456789abcdefghij__rand_int__ value node
    value=$(printf '{"user":7,"cart":"%0130d"}' 0)
    "$work/instrumented" dev --fresh --data-dir "$work/data" --base-port "$port" --regions "$1" >"$work/dev.log" 2>&1 &
    cluster=$!
    until grep -q "ready" "$work/dev.log"; do
        kill -0 "$cluster" 2>/dev/null || refuse "the cluster did not start: see $work/dev.log"
        sleep 1
    done
    load $((port + 1)) 4 16 80000 SET "$key" "$value" EX 3600
    for node in $((port + 1)) $((port + 11)) $((port + 21)); do
        load $node 16 1 40000 GET "$key"
        load $node 16 1 15000 EXPIRE "$key" 3600
        load $node 16 1 5000 SET "$key" "$value" EX 3600
        load $node 1 1 500 SET "$key" "$value" EX 3600
        load $node 16 1 500 HSET "{hash}$key" user 7
        load $node 16 1 500 HGETALL "{hash}$key"
        load $node 16 1 500 EVAL "return redis.call('get', KEYS[1])" 1 "$key"
    done
    load $((port + 1)) 16 1 500 DEL "$key"
    # Nodes write their counters as they exit.
    kill -INT "$cluster"
    wait "$cluster"
    cluster=''
}

cluster=''
trap '[ -z "$cluster" ] || kill "$cluster"' EXIT
# A shell without job control would start the cluster with SIGINT ignored.
set -m
rm -rf "$work"
mkdir -p "$work"
# This program only counts, so its last step is not worth optimising. Hence the second build warns of a hash mismatch for the few
# functions of main.rs, which only parse the command line.
build "-Cprofile-generate=$work/counters" "-Clto=thin -Copt-level=0"
mv target/dist/sojourn "$work/instrumented"
train na
train na,eu,apac
"$profdata" merge --output "$work/merged.profdata" "$work"/counters/*.profraw
build "-Cprofile-use=$work/merged.profdata"
rm -rf "$work"
