#!/bin/sh
# The part of systemctl that kubeadm uses. node-init.sh runs the kubelet while /run/kubelet.enabled exists.
stop() {
  rm -f /run/kubelet.enabled
  while pid=$(cat /run/kubelet.pid 2>/dev/null); do
    kill "$pid" 2>/dev/null
    sleep 0.5
  done
}

case "$1 ${2:-}" in
"stop kubelet") stop ;;
"start kubelet" | "restart kubelet") stop && touch /run/kubelet.enabled ;;
"is-active kubelet") test -e /run/kubelet.enabled && echo active ;;
"status kubelet" | "is-enabled kubelet" | "daemon-reload ") ;;
*) echo "Loaded: not-found" && exit 4 ;;
esac
