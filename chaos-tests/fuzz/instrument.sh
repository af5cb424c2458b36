#!/usr/bin/env bash
# A RUSTC_WORKSPACE_WRAPPER that counts the branches taken in Sojourn's crates, with LLVM's SanitizerCoverage. Stable Rust has these flags.
if [[ " $* " == *" --crate-name sojourn_"* ]]; then
    exec "$@" -C passes=sancov-module -C llvm-args=-sanitizer-coverage-level=3 -C llvm-args=-sanitizer-coverage-inline-8bit-counters
fi
exec "$@"
