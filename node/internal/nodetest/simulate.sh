#!/usr/bin/env bash
# Runs a range of seeds of the cluster, lease and site simulations, one process each, and keeps the logs of those
# that fail. `make sim-cluster` calls it. JOBS processes run at once, by default one per core.
#
# It then prints how often each rule was checked. A run of many seeds without test flags fails if a rule was never checked.
#
#   simulate.sh TEST_BINARY LOG_DIR FIRST_SEED COUNT [TEST_FLAG...]
set -euo pipefail
export binary=$1 logs=$2
first=$3 count=$4
shift 4

# A rule needs certain operations, and two seeds in three pick half of them. This many seeds check every rule.
readonly many_seeds=20

run_seed() {
  local seed=$1 log=$logs/$1.log status=0
  shift
  GOMAXPROCS=1 NODETEST_LOG=1 QUORATE_TEST_SEED=$seed "$binary" -test.run '^TestChaos$/^simulation$|^Test(Lease|Site)Simulation$' -seed "$seed" "$@" >"$log" 2>&1 || status=$?
  grep '^checked ' "$log" >"$checks/$seed" || true
  if ((status == 0)); then
    rm "$log"
    echo "seed $seed: ok"
  else
    echo "seed $seed: FAIL, see $log: $(grep -m1 -oE '(VIOLATION|^panic:|^ +[a-z_]+\.go:[0-9]+:) .*' "$log" | cut -c1-240)"
    return 1
  fi
}
export -f run_seed

# Sums the seeds' lines "checked RULE COUNT", and prints each rule with its checks and the number of seeds that had any.
sum_checks() {
  awk '{ checks[$2] += $3; if ($3 > 0 && !seen[$2, FILENAME]++) seeds[$2]++ }
    END { for (rule in checks) printf "%-36s %9d %6d\n", rule, checks[rule], seeds[rule] }' "$checks"/* | LC_ALL=C sort
}

mkdir -p "$logs"
checks=$(mktemp -d)
export checks
trap 'rm -r "$checks"' EXIT
failed=0
for ((seed = first; seed < first + count; seed++)); do echo "$seed"; done |
  xargs -P "${JOBS:-$(getconf _NPROCESSORS_ONLN)}" -I{} bash -c 'run_seed "$@"' _ {} "$@" || failed=1

table=$(sum_checks)
printf '\n%-36s %9s %6s\n%s\n' RULE CHECKED SEEDS "$table"
unchecked=$(awk 'NF > 0 && $2 == 0 { printf " %s", $1 }' <<<"$table")
if ((failed)); then
  echo "to repeat a seed's operations: make sim-cluster SEEDS=1 SEED=N" >&2
  exit 1
fi
if [[ -n $unchecked ]] && ((count >= many_seeds && $# == 0)); then
  echo "FAIL: $count seeds never checked these rules:$unchecked" >&2
  exit 1
fi
