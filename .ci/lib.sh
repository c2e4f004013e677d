# The machinery of .ci/run: it finds the changed files, runs the selected stages, and prints the summary.

# ---- Changes

# base_commit prints the commit that the change is compared with: CI_BASE, or else the upstream branch, or else the
# parent of the last commit.
base_commit() {
  local base=${CI_BASE:-}
  if [ -z "$base" ]; then
    base=$(git merge-base HEAD '@{upstream}' 2>/dev/null || git rev-parse HEAD)
    [ "$base" != "$(git rev-parse HEAD)" ] || base=HEAD~
  fi
  echo "$base"
}

# changed_files [PATTERN...] prints the files that differ from the base commit, including uncommitted and untracked ones.
changed_files() {
  git -c core.quotePath=false --glob-pathspecs diff --name-only --no-renames "$(base_commit)" -- "$@"
  git -c core.quotePath=false --glob-pathspecs ls-files --others --exclude-standard -- "$@"
}

# changed_files_of STAGE prints the changed files that .ci/paths lists for a stage.
changed_files_of() {
  local patterns
  mapfile -t patterns < <(awk -v heading="[$1]" '/^\[/ { found = ($0 == heading); next } found && /^[^#]/' .ci/paths)
  [ ${#patterns[@]} = 0 ] || changed_files "${patterns[@]}"
}

# changed_stages STAGE... prints the stages that have a changed file.
changed_stages() {
  local name
  for name; do
    [ -z "$(changed_files_of "$name")" ] || echo "$name"
  done
}

# changed_modules prints the Go modules other than the main one that have a changed file.
changed_modules() {
  local module
  for module in $(git ls-files '*/go.mod' ':!*/testdata/*'); do
    [ -z "$(changed_files "${module%go.mod}")" ] || echo "./${module%/go.mod}"
  done
}

# packages_of reads files, and prints the nearest Go package above each. Test data belongs to the package that has it.
packages_of() {
  local file dir
  while read -r file; do
    dir=$(dirname "./${file/\/testdata\/*//testdata}")
    while [ "$dir" != . ] && ! compgen -G "$dir/*.go" >/dev/null; do
      dir=$(dirname "$dir")
    done
    echo "$dir"
  done | except . | sort -u
}

# with_slow_tests reads packages, and prints them with the packages of their slow tests. A package below
# node/internal/SERVICE or cmd/quorate/internal/SERVICE has those in that folder, or in its clustertest or e2etest.
with_slow_tests() {
  local package service
  while read -r package; do
    printf '%s\n' "$package" "$package/clustertest"
    if [[ $package =~ ^\./(node|cmd/quorate)/internal/[^/]+ ]]; then
      service=${BASH_REMATCH[0]}
      printf '%s\n' "$service" "$service/clustertest" "$service/e2etest"
    fi
  done | sort -u | while read -r package; do
    [ ! -d "$package" ] || echo "$package"
  done
}

changed_packages() { changed_files | packages_of | with_slow_tests; }

# changed_lines prints each changed file after its number of added and deleted lines. A binary file has none.
changed_lines() {
  local file
  git -c core.quotePath=false diff --numstat --no-renames "$(base_commit)" | awk -F '\t' '{ print $1 + $2, $3 }'
  git -c core.quotePath=false ls-files --others --exclude-standard | while read -r file; do
    [ ! -f "$file" ] || echo "$(wc -l <"$file") $file"
  done
}

# packages_by_changed_lines prints the same packages as changed_packages, but those with the most changed lines first.
packages_by_changed_lines() {
  local lines file
  changed_lines | while read -r lines file; do
    packages_of <<<"$file" | with_slow_tests | sed "s/^/$lines /"
  done | awk '{ sum[$2] += $1 } END { for (name in sum) print sum[name], name }' | sort -k 1,1nr -k 2 | cut -d ' ' -f 2
}

# ---- Filters for lists of packages. In a pattern, * also matches a slash.

# only PATTERN... copies the lines that match a pattern, and except PATTERN... copies the others.
only() { filter true "$@"; }
except() { filter false "$@"; }

filter() {
  local line pattern matches
  while read -r line; do
    matches=false
    for pattern in "${@:2}"; do
      [[ $line != $pattern ]] || matches=true
    done
    [ $matches != "$1" ] || echo "$line"
  done
}

# most_changed COUNT copies that many packages, those with the most changed lines, and names the others in the summary.
# That bounds the gate's time for a wide change.
most_changed() {
  local candidates packages
  mapfile -t candidates
  [ ${#candidates[@]} -gt 0 ] || return 0
  mapfile -t packages < <(packages_by_changed_lines | only "${candidates[@]}")
  [ ${#packages[@]} = 0 ] || printf '%s\n' "${packages[@]:0:$1}"
  if [ ${#packages[@]} -gt "$1" ]; then
    skip "only the $1 most changed packages ran; test the others with make e2e-short PACKAGES='${packages[*]:$1}'" >&2
  fi
}

# ---- Running tests

gotestsum="go run gotest.tools/gotestsum@v1.13.0"

# make_tests TARGET [VARIABLE=VALUE...] runs a test target, and reports its slowest and its skipped tests.
make_tests() {
  local events=$scratch/events.json
  : >"$events"
  make -s "$@" GOTEST="$gotestsum --format standard-quiet --jsonfile $events --"
  echo "Slowest tests:"
  $gotestsum tool slowest --jsonfile "$events" --num 10
  sed -nE 's/.*"Action":"skip".*"Test":"([^"]+)".*/skipped in '"$stage"': \1/p' "$events" >>"$scratch/skipped"
}

# no_packages accepts an empty list in the gate. In a full run, the list is empty only if go list has failed.
no_packages() {
  echo "no package to test"
  ! $full
}

# e2e_packages [FLAG...] runs the real-time tests of the packages that it reads. It ignores cached results, because
# go test does not know the files that a test's child processes read.
e2e_packages() {
  local packages flags
  packages=$(xargs)
  if [ -z "$packages" ]; then
    no_packages
    return
  fi
  flags=$(printf '%q ' -count=1 "$@")
  make_tests e2e PACKAGES="$packages" ARGS="${flags//\$/\$\$}" # make would expand a single dollar sign
}

# named_tests 'PACKAGE TEST'... runs these real-time tests. It fails if one does not exist, which go test would accept.
named_tests() {
  local line package test packages=() pattern=
  for line; do
    read -r package test <<<"$line"
    packages+=("$package")
    pattern+="${pattern:+|}^${test//\//\$/^}\$"
  done
  e2e_packages -run "$pattern" <<<"${packages[*]}"
  for line; do
    read -r package test <<<"$line"
    if ! grep -qF "${package#.}\",\"Test\":\"$test\"" "$scratch/events.json"; then
      echo "$package has no test $test" >&2
      return 1
    fi
  done
}

# race_packages [VARIABLE=VALUE...] runs the race detector on the packages that it reads.
race_packages() {
  local packages
  packages=$(xargs)
  if [ -z "$packages" ]; then
    no_packages
    return
  fi
  make_tests race-virtual RACE_PACKAGES="$packages" "$@"
  make_tests race-real RACE_PACKAGES="$packages" "$@"
}

# e2e_test ARGUMENT... runs real-time tests that need flags of their own.
e2e_test() { go test -tags e2e -vet=off -count=1 -timeout 30m "$@"; }

# python_tests PYTHON MODULE runs tests of the Python SDK that need no cluster.
python_tests() { PYTHONPATH=node/client/python:node/client/python/tests "$1" -B -m unittest "$2"; }

# ---- Running stages

# skip REASON records a check that did not run.
skip() { echo "skipped in $stage: $1" | tee -a "$scratch/skipped"; }

# selected_stages prints the stages of a run that names none.
selected_stages() {
  if $full; then
    printf '%s\n' "${always[@]}" "${on_change[@]}" "${full_only[@]}"
  else
    printf '%s\n' "${always[@]}"
    changed_stages "${on_change[@]}"
  fi
}

print_recommended() {
  local recommended
  recommended=$(changed_stages "${full_only[@]}" | except $stages | xargs)
  [ -z "$recommended" ] || echo "The change also affects these stages of a full run: .ci/run $recommended"
}

print_selection() {
  echo "Changes since: $(git log -1 --format='%h %s' "$(base_commit)")"
  echo "Packages: $(changed_packages | xargs)"
  echo "Stages: $(xargs <<<"$stages")"
}

begin_stage() {
  stage=$1
  stage_start=$SECONDS
  printf '\n=== %s (at %d s)\n' "$stage" $SECONDS
}

end_stage() { printf '%-15s %5d s  %s\n' "$stage" $((SECONDS - stage_start)) "$1" >>"$scratch/times"; }

run_stage() {
  local missing
  begin_stage "$1"
  missing=$(missing_tools "$1" | xargs)
  if [ -n "$missing" ]; then
    end_stage "SKIPPED (needs $missing)"
    return
  fi
  "stage_$1"
  end_stage passed
}

summary() {
  local code=$? name
  [ $code = 0 ] || end_stage "FAILED (exit $code)"
  printf '\n=== summary (%d s)\n' $SECONDS
  for name in tools $stages; do
    grep -s "^$name " "$scratch/times" || printf '%-24s not run\n' "$name"
  done
  [ ! -e "$scratch/skipped" ] || cat "$scratch/skipped"
  print_recommended
  rm -rf "$scratch"
}

# main [full] [list | STAGE...]
main() {
  local name
  full=false
  if [ "${1:-}" = full ]; then
    full=true
    shift
  fi
  if ! git cat-file -e "$(base_commit)^{commit}"; then
    echo "cannot find the commit to compare with; use a clone with full history, or correct CI_BASE" >&2
    exit 2
  fi
  if [ "${1:-}" = list ]; then
    stages=$(selected_stages)
    print_selection
    print_recommended
    return
  fi
  stages=${*:-$(selected_stages)}
  for name in $stages; do
    if ! has "stage_$name"; then
      echo "unknown stage $name; choose from: ${always[*]} ${on_change[*]} ${full_only[*]}" >&2
      exit 2
    fi
  done
  go version
  print_selection
  scratch=$(mktemp -d)
  tools=$scratch/tools
  conda=$tools/conda
  trap summary EXIT
  begin_stage tools
  install_tools $stages
  if $full && [ -n "$(missing_tools $stages)" ]; then
    echo "a full run may skip no stage; install $(missing_tools $stages | sort -u | xargs)" >&2
    exit 1
  fi
  end_stage installed
  for name in $stages; do
    run_stage "$name"
  done
}
