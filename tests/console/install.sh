#!/usr/bin/env bash
# Installs what the tests in a browser need: the pinned npm packages and, as root on Debian,
# Chromium. Needs Node.js 20. CHROMIUM names another browser executable.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")"

if ! command -v "${CHROMIUM:-chromium}" >/dev/null; then
  apt-get -qq update
  DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends chromium >/dev/null
fi
npm ci --prefer-offline --ignore-scripts --no-audit --no-fund --loglevel=error
