#!/usr/bin/env bash
# Builds programs of released builds from their commits, for the compatibility tests. Programs that DIRECTORY already has, plain or
# compressed with zstd, are left alone. Needs a clone with its history.
#
#     chaos-tests/build-released.sh DIRECTORY [PROGRAM...]
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: $0 DIRECTORY [PROGRAM...]" >&2; exit 2; }
repository=$(cd "$(dirname "$0")/.." && pwd)
mkdir -p "$1"
directory=$(cd "$1" && pwd)
shift
[ $# -gt 0 ] || set -- sojourn-{bc39559,6f0fccf,c9dcabc,6ed93b8,e70ee7f,8cf9988} client-bc39559

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export CARGO_TARGET_DIR=$work/target CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0

for program in "$@"; do
    if [ -e "$directory/$program" ] || [ -e "$directory/$program.zst" ]; then
        continue
    fi
    echo "building $program"
    mkdir "$work/$program"
    cd "$work/$program"
    git -C "$repository" archive "${program#*-}" | tar --extract --touch
    case $program in
    sojourn-*)
        cargo build --quiet --locked --release --package sojourn-node --bin sojourn
        cp "$CARGO_TARGET_DIR/release/sojourn" "$directory/$program"
        ;;
    client-*)
        # As a member of the old workspace, the program gets the versions in its Cargo.lock.
        cargo new --quiet --vcs none calls
        cp "$repository/node/tests/released/client.rs" calls/src/main.rs
        printf '%s\n' 'sojourn-client.path = "../client"' 'anyhow.workspace = true' 'tokio.workspace = true' >calls/dependencies
        sed -i '/^\[dependencies\]/r calls/dependencies' calls/Cargo.toml
        cargo build --quiet --package calls --config 'profile.dev.package."*".opt-level=0'
        cp "$CARGO_TARGET_DIR/debug/calls" "$directory/$program"
        ;;
    *)
        echo "unknown program $program: use sojourn-COMMIT or client-COMMIT" >&2
        exit 2
        ;;
    esac
done
