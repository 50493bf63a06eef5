#!/usr/bin/env bash
# Installs what the tests in a browser need, unless it is there: the pinned npm packages and, as root
# on Debian, Chromium. Needs Node.js 26. CHROMIUM names another browser executable.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")"

if ! command -v "${CHROMIUM:-chromium}" >/dev/null; then
  apt-get -qq update
  DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends chromium >/dev/null
fi

if ! cat package{,-lock}.json | cmp -s - node_modules/.installed; then
  npm ci --cache ../../target/peers/npm --prefer-offline --ignore-scripts --no-audit --no-fund --loglevel=error
  cat package{,-lock}.json >node_modules/.installed
fi
