#!/usr/bin/env bash
# Checks that the manual repeats the examples exactly, and checks their types against the client
# libraries. Needs Go, Python and mypy. On Debian, root gets Maven installed.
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

go -C examples/go vet

python=target/examples-python
python3 -m venv --without-pip $python
python3 -m pip --python $python/bin/python install -q --no-compile --disable-pip-version-check \
  -r examples/python/requirements.txt
mypy --cache-dir=/dev/null --strict --python-executable $python/bin/python examples/python/worker.py

if ! command -v mvn >/dev/null; then
  apt-get -qq update
  apt-get -qq -o DPkg::Lock::Timeout=300 install -y maven default-jdk-headless >/dev/null
fi
mvn -q -B -f examples/java -Dmaven.compiler.failOnWarning compile
