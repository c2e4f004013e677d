#!/usr/bin/env bash
# Measures the figures of docs/understand/benchmarks.md on the current commit. Run it on an idle Linux machine.
#
#   bench/report.sh                    every measurement that this commit still lacks
#   bench/report.sh peers-fleet idle   only these
#
# Each measurement writes bench/results/COMMIT/NAME.jsonl when it has finished, so an interrupted run continues.
# bench.mk lists the programs that the peers need. EDGE_DIR names a directory on an otherwise unused device.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ -n "$(git status --porcelain --untracked-files=no)" ]; then
  echo "the results must belong to one commit; commit or stash your changes" >&2
  exit 1
fi
selected=" $* "
results=bench/results/$(git rev-parse --short=8 HEAD)

# measure NAME COMMAND... saves the command's output.
measure() {
  local name=$1
  shift
  [[ $selected == "  " || $selected == *" $name "* ]] || return 0
  [ ! -e "$results/$name.jsonl" ] || return 0
  echo "$(date +%T) $name" >&2
  "$@" >"$results/$name.partial"
  mv "$results/$name.partial" "$results/$name.jsonl"
}

# peers WORKLOAD PEERS [FLAGS] measures five paired rounds.
peers() {
  measure "peers-$1" make -s bench-peers JSON=1 WORKLOAD="$1" PEERS="$2" ARGS="-rounds 5 ${3:-}"
}

# bench ROUNDS ARGUMENTS... runs quorate bench.
bench() {
  local round
  for ((round = 0; round < $1; round++)); do
    bin/quorate bench "${@:2}" --json
  done
}

edge() {
  CGO_ENABLED=0 go build -tags quorate_slim -trimpath -ldflags='-s -w' -o bin/minimal ./bench/minimal
  bench 1 edge --program bin/minimal ${EDGE_DIR:+--dir "$EDGE_DIR"}
}

for name; do
  if ! grep -qE "^(measure $name|${name/#peers-/peers }) " bench/report.sh; then
    echo "there is no measurement $name; bench/report.sh lists them" >&2
    exit 2
  fi
done
make -s build
mkdir -p "$results"

peers fleet nats-always,nats-default,floor,four-shards,http "-metric 4"
measure peers-large make -s bench-peers JSON=1 WORKLOAD=fleet PEERS=nats-default ARGS="-rounds 5 -metric 64"
peers lifecycle nats-always,nats-default "-rates 2000"
peers backlog nats-default
peers durable-replicated dbos,restate
peers durable-keyed restate
peers sdk bullmq,celery-threads
peers sites nats-always,quorate-singly "-uploads 10000"
peers sites-bytes nats-default "-rounds 1 -duration 220s"
peers sched local,xsync,mutex,channel,pond "-rounds 11"

measure working bench 3 fleet --workload working
measure failover bench 5 lifecycle --rate 2000 --duration 5s --kill
measure idle bench 1 idle
measure ten-million bench 1 backlog --tasks 10000000
measure affinity bench 1 affinity
measure routing bench 1 routing --seed 1
measure calls bench 3 calls
measure mcp-calls bench 3 calls --mcp
measure links bench 1 sites --parts links --idle 110s
measure site-interval bench 1 sites --parts interval
measure site-critical bench 1 sites --parts critical
measure edge edge

echo "the results are in $results" >&2
