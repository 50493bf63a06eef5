# shellcheck shell=bash
# Runs the commands of the manual on a node, exactly as they are written.

# Each block becomes the file blocks/PAGE/LINE-HEADING.
extract_blocks() {
  local page
  for page in start/migrate-kubeadm operate/kubeadm start/helm start/migrate-bitnami; do
    mkdir -p "$WORK/blocks/${page#*/}"
    awk -v directory="$WORK/blocks/${page#*/}" -f "$SOURCE/tests/install/blocks.awk" "$SOURCE/docs/$page.md"
  done
}

# blocks PAGE HEADING: prints the blocks whose heading begins with these words, and notes them as run.
blocks() {
  local files=("$WORK/blocks/$1"/*-_"${2// /_}"*)
  printf '%s\n' "${files[@]}" >>"$WORK/run"
  cat "${files[@]}"
}

# follow N PAGE HEADING: runs those blocks in a new shell on node N, and answers "yes" to a question.
# Their output is in $WORK/output.
follow() {
  { blocks kubeadm 'Set up the shell' && blocks "$2" "$3"; } >"$WORK/node$1/root/blocks.sh"
  if ! on "$1" timeout "$PATIENCE_SECONDS" bash -ex /root/blocks.sh <<<yes &>"$WORK/output"; then
    tail -n 40 "$WORK/output" >&2
    echo "the section \"$3\" of $2.md failed on node$1" >&2
    return 1
  fi
}

# example PAGE TEXT: prints the fields of etcd.local from the page's YAML example that contains the text.
example() {
  awk -v text="$2" '
    /^```/ { if (inside && index(fields, text)) { printf "%s", fields; found = 1; exit }; inside = 0; fields = "" }
    inside { line = $0; sub(/ +#.*/, "", line); fields = fields line "\n" }
    /^  local:$/ { inside = 1 }
    END { exit !found }' "$SOURCE/$1"
}

# will_enter: reads the fields of etcd.local that the next `kubectl edit` on node 0 enters.
will_enter() { cat >"$WORK/node0/root/etcd-local.yaml"; }

# all_blocks_ran PAGE: every block of the page was run.
all_blocks_ran() {
  local missed
  missed=$(find "$WORK/blocks/$1" -type f | { grep -vxFf "$WORK/run" || true; })
  [ -z "$missed" ] || { printf 'these blocks were not run:\n%s\n' "$missed" >&2 && return 1; }
}
