#!/usr/bin/env bash
# Runs a range of seeds of the cluster, lease and site simulations, one process each, and keeps the logs of those
# that fail. `make sim-cluster` calls it. JOBS processes run at once, by default one per core.
#
#   simulate.sh TEST_BINARY LOG_DIR FIRST_SEED COUNT [TEST_FLAG...]
set -euo pipefail
export binary=$1 logs=$2
first=$3 count=$4
shift 4

run_seed() {
  local seed=$1 log=$logs/$1.log
  shift
  if GOMAXPROCS=1 NODETEST_LOG=1 QUORATE_TEST_SEED=$seed "$binary" -test.run '^TestChaos$/^simulation$|^Test(Lease|Site)Simulation$' -seed "$seed" "$@" >"$log" 2>&1; then
    rm "$log"
    echo "seed $seed: ok"
  else
    echo "seed $seed: FAIL, see $log: $(grep -m1 -oE '(VIOLATION|^panic:|^ +[a-z_]+\.go:[0-9]+:) .*' "$log" | cut -c1-240)"
    return 1
  fi
}
export -f run_seed

mkdir -p "$logs"
for ((seed = first; seed < first + count; seed++)); do echo "$seed"; done |
  xargs -P "${JOBS:-$(getconf _NPROCESSORS_ONLN)}" -I{} bash -c 'run_seed "$@"' _ {} "$@" ||
  { echo "to repeat a seed's operations: make sim-cluster SEEDS=1 SEED=N" >&2 && exit 1; }
