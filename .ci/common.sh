# shellcheck shell=bash
# What the scripts in this directory share. They source it from the root of the repository.

mkdir -p target
# Each run has its own: one that starts later in the same checkout must not erase the failures of another.
step_times=$(mktemp)
failed_checks=$(mktemp)

# Runs a command as a named step and prints its duration. The script ends at the first step that fails.
step() {
    local name=$1 started=$SECONDS
    shift
    echo "== $name"
    "$@" || { echo "FAILED: $name"; exit 1; }
    echo "== $name: $((SECONDS - started)) s"
    printf '%5d s  %s\n' $((SECONDS - started)) "$name" >>"$step_times"
}

# A step that no later one depends on. If it fails, the script goes on and `conclude` fails, so that one run shows all failures.
check() {
    (step "$@") || echo "FAILED: $1" >>"$failed_checks"
}

# Ends a run with the duration of each step, longest first. Some steps overlap.
conclude() {
    local failures
    failures=$(cat "$failed_checks")
    sort -rn "$step_times"
    rm "$step_times" "$failed_checks"
    if [ -n "$failures" ]; then
        echo "$failures"
        exit 1
    fi
    echo "passed in $SECONDS s"
}

clippy() {
    cargo clippy --locked --workspace --all-targets -- -D warnings
}

# Makes a skipped test fail, and names the directory with the programs of released builds.
require_all_tests() {
    export CI=true RUST_LIB_BACKTRACE=0
    # The shop's lock file does not change with the Node package, of which it installs a copy.
    rm -f target/examples/express/package-lock.json.installed
    if [ -z "${SOJOURN_RELEASED:-}" ]; then
        export SOJOURN_RELEASED=$PWD/target/released
        mkdir -p "$SOJOURN_RELEASED"
        # Where the released programs are provided beside the checkout, they need not be built.
        local provided
        for provided in "$PWD"/../shared/released/sojourn-*; do
            [ ! -e "$provided" ] || ln -sf "$provided" "$SOJOURN_RELEASED/"
        done
    fi
}
