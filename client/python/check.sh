#!/usr/bin/env bash
# Builds the wheel, installs it into an empty environment outside the checkout, lints the package and its examples, and tests the wheel
# against real nodes. SOJOURN_BIN names the server (default: target/debug/sojourn). Further arguments go to pytest.
#
#     check.sh           what .ci/run runs
#     check.sh --long    instead: both ways to install, the oldest supported libraries, the benchmark and three regions.
#                        The benchmark needs an optimised server. The git URL installs the last commit.
set -euo pipefail
package=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$package/../.." && pwd)
SOJOURN_BIN=$(realpath -m "${SOJOURN_BIN:-$root/target/debug/sojourn}")
export SOJOURN_BIN PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_QUIET=1
[ -x "$SOJOURN_BIN" ] || { echo "$SOJOURN_BIN is missing: run cargo build, or set SOJOURN_BIN" >&2; exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cp -r "$package"/{tests,pyproject.toml} .

python3 -m venv venv
venv/bin/pip wheel --no-deps "$package"
wheel=$(echo "$work"/sojourn_session-*.whl)
venv/bin/pip install --no-compile "$wheel" -r tests/requirements.txt

# Usage: empty_environment NAME REQUIREMENT...
empty_environment() {
    python3 -m venv "$1"
    "$1/bin/pip" install --no-compile "${@:2}"
}

if [ "${1:-}" = --long ]; then
    shift
    empty_environment from-wheel "${wheel}[django]"
    empty_environment from-git "sojourn-session[django] @ git+file://localhost$root#subdirectory=client/python"
    for environment in from-wheel from-git; do
        PROJECT_PYTHON=$work/$environment/bin/python venv/bin/pytest -q tests/test_new_project.py
    done
    empty_environment oldest "${wheel}[flask]" 'Django~=4.2.0' 'Flask~=3.0.0' 'redis[hiredis]==5.0.1' Flask-Login==0.6.3 pytest==9.2.0
    oldest/bin/pytest -q -m 'not (regions or benchmark)' tests
    venv/bin/pytest -qs -m 'regions or benchmark' "$@" tests
else
    venv/bin/ruff check --no-cache "$package"
    venv/bin/mypy --strict -p sojourn_session
    for example in "$root"/deploy/examples/{django,flask}; do
        venv/bin/mypy --strict "$example/app.py"
    done
    venv/bin/pytest -q -m 'not (regions or benchmark)' "$@" tests
fi
echo "the Python package passed in $SECONDS s"
