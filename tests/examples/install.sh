#!/usr/bin/env bash
# Downloads the client libraries that lint.sh needs, unless they are there. Needs Go, Python,
# JDK 25 and Maven.
set -euo pipefail
cd "$(dirname "$0")/../.."
libraries=$PWD/target/peers/examples
pins=(examples/python/requirements.txt examples/java/pom.xml tests/constraints.txt)

go -C examples/go mod download

installed=$(python3 --version && cat "${pins[@]}")
[ "$(cat "$libraries/installed" 2>/dev/null)" != "$installed" ] || exit 0
rm -rf "$libraries"

python3 -m venv --without-pip "$libraries/python"
python3 -m pip --python "$libraries/python/bin/python" install -q --no-compile \
  --disable-pip-version-check -r examples/python/requirements.txt

# Without sources, this only fetches the libraries and Maven's plugins.
cp examples/java/pom.xml "$libraries"
MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}" \
  mvn -q -B -f "$libraries" -Dmaven.repo.local="$libraries/maven" compile

echo "$installed" >"$libraries/installed"
