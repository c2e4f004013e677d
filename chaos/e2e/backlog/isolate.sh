#!/bin/sh
# Runs a command with only PATH in its environment, in new network and PID namespaces. It can reach
# nothing but its own loopback interface, and all of its processes end with it.
set -eu
user=
[ "$(id -u)" = 0 ] || user=--map-root-user
# The shell stays as process 1, to reap orphans.
exec env -i PATH="$PATH:/usr/sbin:/sbin" unshare $user --net --pid --fork --kill-child --mount-proc \
  sh -c 'ip link set lo up && "$@"; exit $?' isolate "$@"
