#!/bin/sh
# Makes the present IPv4 routes of a test's network namespace use CUBIC, the default of Debian and
# Ubuntu. A namespace inherits the machine's congestion control, and its sysctl may refuse another.
set -ef
ip -4 route show table all | sed '/^broadcast/d; /congctl/d; s/ linkdown//' | while read -r route; do
  # shellcheck disable=SC2086 # A route is several words.
  ip route change $route congctl cubic
done
