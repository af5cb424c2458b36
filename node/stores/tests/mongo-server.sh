#!/usr/bin/env bash
# Installs MongoDB, which Debian lacks, from conda-forge into target/mongo-server, where the tests look for it.
set -euo pipefail
cd "$(dirname "$0")/../../.."
into=$PWD/target/mongo-server
if [ -x "$into/bin/mongod" ] || command -v mongod >/dev/null; then
    exit
fi
if ! command -v micromamba >/dev/null; then
    echo "MongoDB was not installed, so its tests cannot run: put micromamba or mongod on PATH" >&2
    exit
fi
# micromamba refuses a directory that it did not create.
rm -rf "$into"
micromamba create --quiet --yes --prefix "$into" --override-channels --channel conda-forge mongodb=8.0
