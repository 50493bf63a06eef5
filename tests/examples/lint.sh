#!/usr/bin/env bash
# Checks that the manual repeats the examples exactly, and checks their types against the client
# libraries. Needs mypy, and what install.sh needs. Once that has run, it needs no network.
set -euo pipefail
cd "$(dirname "$0")/../.."

# repeats PAGE LANGUAGE FILE: a block of the page is the file, without its `#!` line.
repeats() {
  local page=docs/start/$1 file=examples/$3 fence='```' text
  text=$(sed '1{/^#!/d}' "$file")
  if [[ $(<"$page") != *"$fence$2"$'\n'"$text"$'\n'"$fence"* ]]; then
    echo "$page has no block that equals $file: change both together" >&2
    return 1
  fi
}
repeats containers.md sh docker/run.sh
repeats containers.md yaml docker/compose.yaml
repeats clients.md go go/main.go
repeats clients.md python python/worker.py
repeats clients.md java java/src/main/java/Worker.java

tests/examples/install.sh
libraries=$PWD/target/peers/examples

go -C examples/go vet
mypy --cache-dir="$libraries/mypy" --strict --python-executable "$libraries/python/bin/python" \
  examples/python/worker.py
# Java's optimizing compiler costs more than it saves in so short a run.
MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}" mvn -q -B --offline -f examples/java \
  -Dmaven.repo.local="$libraries/maven" -Dmaven.compiler.failOnWarning compile
