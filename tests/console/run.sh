#!/usr/bin/env bash
# run.sh OXETCD_BINARY
# Lints and type-checks the web console's scripts, and tests its pages in headless Chromium.
# Needs Node.js 20. It installs the pinned npm packages and, as root on Debian, Chromium.
# CHROMIUM names another browser executable.
set -euo pipefail
[ $# = 1 ] || { echo "usage: $0 OXETCD_BINARY" >&2; exit 2; }
OXETCD=$(readlink -f "$1")
export OXETCD
cd "$(dirname "$(readlink -f "$0")")"

if ! command -v "${CHROMIUM:-chromium}" >/dev/null; then
  apt-get -qq update
  DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends chromium >/dev/null
fi
npm ci --ignore-scripts --no-audit --no-fund --loglevel=error

(cd ../.. && tests/console/node_modules/.bin/eslint --config tests/console/eslint.config.js crates/server/server/src/console/assets/*.js tests/console/*.js)
node_modules/.bin/tsc --project tsconfig.json
node --test --test-concurrency=1 --test-reporter=spec ./*.test.js
