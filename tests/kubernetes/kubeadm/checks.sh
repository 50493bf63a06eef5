# shellcheck shell=bash
# Assertions, and waiting for conditions.

# The longest wait for a condition or a block of commands, on a machine that is busy.
PATIENCE_SECONDS=600

say() { printf '# [%d s] %s\n' "$SECONDS" "$*"; }

# quietly COMMAND..: prints the command's output only if it fails.
quietly() {
  local output
  output=$("$@" 2>&1) || { printf '%s\nfailed: %s\n' "$(tail -n 40 <<<"$output")" "$*" >&2 && return 1; }
}

# prints PATTERN COMMAND..: the command succeeds, and a line of its output matches.
prints() {
  local output
  if ! output=$("${@:2}" 2>&1) || ! grep -qE -- "$1" <<<"$output"; then
    printf '%s\nexpected /%s/ from: %s\n' "$output" "$1" "${*:2}" >&2
    return 1
  fi
}

# fails_with PATTERN COMMAND..: the command fails, and a line of its output matches.
fails_with() {
  local output
  if output=$("${@:2}" 2>&1) || ! grep -qE -- "$1" <<<"$output"; then
    printf '%s\nexpected a failure with /%s/ from: %s\n' "$output" "$1" "${*:2}" >&2
    return 1
  fi
}

# eventually COMMAND..: repeats a command until it succeeds.
eventually() {
  local end=$((SECONDS + PATIENCE_SECONDS)) output
  until output=$("$@" 2>&1); do
    [ $SECONDS -lt $end ] || { printf '%s\nnever succeeded: %s\n' "$output" "$*" >&2 && return 1; }
    sleep 1
  done
}
