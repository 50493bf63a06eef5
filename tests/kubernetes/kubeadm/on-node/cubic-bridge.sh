#!/bin/sh
# The CNI plugin `bridge`, for pods whose connections use CUBIC.
set -e
"${0%/*}/bridge"
[ "$CNI_COMMAND" != ADD ] || nsenter --net="$CNI_NETNS" "${0%/*}/cubic" >&2
