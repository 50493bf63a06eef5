#!/usr/bin/env bash
# Builds releases of etcd from their upstream sources, as target/peers/NAME/bin/etcd:
# tests/upstream/build.sh [NAME..]. Each NAME is a Go module in this directory, and the default is
# all of them. Debian's builds cannot stand in for these, because Debian links etcd with other
# versions of its libraries, which changes the responses of the JSON gateway.
set -euo pipefail
cd "$(dirname "$0")"

[ $# -gt 0 ] || set -- */
for name; do
  name=${name%/}
  [ -f "$name/go.mod" ] || { echo "unknown release \"$name\": expected a directory of $PWD" >&2; exit 2; }
  # Without optimization the build takes less time, and the tests measure nothing.
  go -C "$name" build -gcflags='all=-N -l' -o "$PWD/../../target/peers/$name/bin/etcd" tool
done
