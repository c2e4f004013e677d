#!/usr/bin/env bash
# Runs a range of seeds of the general simulations, and prints each package's statement coverage and the functions
# that never ran. `make sim-coverage` calls it with a test binary that was built with -cover.
#
#   coverage.sh TEST_BINARY DIR FIRST_SEED COUNT
set -euo pipefail
binary=$1 dir=$2 first=$3 count=$4
go=${GO:-go}
module=$($go list -m)/

rm -rf "$dir/counters"
mkdir -p "$dir/counters"
failed=0
for ((seed = first; seed < first + count; seed++)); do
  log=$dir/$seed.log
  if GOMAXPROCS=1 QUORATE_TEST_SEED=$seed "$binary" -test.run '^TestChaos$/^(simulation|sequential)$|^Test(Lease|Site)Simulation$' \
    -test.gocoverdir "$dir/counters" -seed "$seed" >"$log" 2>&1; then
    rm "$log"
  else
    echo "seed $seed: FAIL, see $log" >&2
    failed=1
  fi
done

$go tool covdata textfmt -i "$dir/counters" -o "$dir/profile.txt"
$go tool covdata percent -i "$dir/counters" | awk -v module="$module" '{ printf "%-36s %6s\n", substr($1, length(module) + 1), $3 }'
echo
echo "Functions that never ran:"
$go tool covdata func -i "$dir/counters" | awk -v module="$module" '$3 == "0.0%" {
  split(substr($1, length(module) + 1), place, ":")
  if (place[1] != file) printf "%s%s:", file == "" ? "" : "\n", place[1]
  file = place[1]
  printf " %s", $2
} END { print "" }'
echo
echo "To see the lines: go tool cover -html $dir/profile.txt"
exit $failed
