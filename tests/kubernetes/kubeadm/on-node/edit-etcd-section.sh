#!/bin/sh
# The editor for `kubectl edit configmap kubeadm-config`. It replaces the fields of etcd.local in the
# ClusterConfiguration with those in /root/etcd-local.yaml, which are indented as in the manual.
set -e
awk '
  inside && /^      / { next }
  { inside = 0; print }
  /^    etcd:$/ {
    inside = 1
    print "      local:\n        dataDir: /var/lib/etcd"
    while ((getline line <"/root/etcd-local.yaml") > 0) print "    " line
  }' "$1" >"$1.new"
mv "$1.new" "$1"
