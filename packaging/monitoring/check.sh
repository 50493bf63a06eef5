#!/usr/bin/env bash
# Checks the alerting rules, runs their unit tests, and checks the syntax of the dashboard's queries.
# If promtool is not installed, unpacks it from the Debian package into target/promtool.
set -euo pipefail
cd "$(dirname "$0")"
tools=$(cd ../.. && pwd)/target/promtool
PATH=$PATH:$tools/usr/bin
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Older Debian releases ship promtool in the prometheus package. Installing that would start a server.
download() { (cd "$work" && { apt-get -qq download promtool 2>/dev/null || apt-get -qq download prometheus; }); }

if ! command -v promtool >/dev/null; then
  if ! command -v apt-get >/dev/null; then
    echo "promtool not found: install Prometheus and add promtool to PATH" >&2
    exit 1
  fi
  download || { apt-get -qq update && download; }
  mkdir -p "$tools"
  dpkg-deb --fsys-tarfile "$work"/*.deb | tar -x -C "$tools" ./usr/bin/promtool
fi

promtool check rules rules.yml
promtool test rules rules_test.yml

# promtool parses queries only in rule files, so wrap each one in a recording rule.
{
  echo 'groups: [{name: dashboard, rules: ['
  grep -o '"expr": ".*"' dashboard.json | sed "s/[$]__rate_interval/5m/g" |
    awk '{ print "  {record: query" NR ", " $0 "}," }'
  echo '  ]}]'
} >"$work/dashboard.yml"
promtool check rules "$work/dashboard.yml"
