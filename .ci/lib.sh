# Functions for .ci/run: tool installation, change detection, the stage runner and its summary.

gotestsum="go run gotest.tools/gotestsum@v1.13.0"
needs_npm="needs Node.js 20 and the npm registry"

has() { command -v "$1" >/dev/null; }

# has_node MAJOR succeeds if npm and at least that Node.js version are installed.
has_node() { has node && has npm && [ "$(node -p 'process.versions.node.split(".")[0]')" -ge "$1" ]; }

# apt_install COMMAND PACKAGE... installs the packages unless the command exists.
apt_install() {
  has "$1" && return
  [ "$(id -u)" = 0 ] && has apt-get && apt-get update -qq && apt-get install -y -qq "${@:2}" >/dev/null
}

# npm_install DIR PACKAGE installs a package below a directory.
npm_install() { has_node 20 && timeout 300 npm install --no-audit --no-fund --prefix "$1" "$2"; }

# npm_ci DIR installs a directory's locked dependencies, once per run.
npm_ci() {
  local installed=$scratch/npm-${1//\//-}
  [ -e "$installed" ] && return
  has_node 20 || return
  if ! (cd "$1" && timeout 300 npm ci --no-audit --no-fund); then
    rm -rf "$1/node_modules" # tests must not find a partial installation
    return 1
  fi
  touch "$installed"
}

# skip REASON records a check that did not run.
skip() { echo "skipped in $stage: $1" | tee -a "$scratch/skipped"; }

# make_tests TARGET [VARIABLE=VALUE...] runs a test target, and reports its
# slowest and its skipped tests.
make_tests() {
  local events=$scratch/$stage.json
  make -s "$@" GOTEST="$gotestsum --format standard-quiet --jsonfile $events --"
  echo "Slowest tests:"
  $gotestsum tool slowest --jsonfile "$events" --num 10
  sed -nE 's/.*"Action":"skip".*"Test":"([^"]+)".*/skipped in '"$stage"': \1/p' "$events" >>"$scratch/skipped"
}

# e2e_test ARGUMENT... runs real-time tests that need flags of their own.
e2e_test() { go test -tags e2e -vet=off -count=1 -timeout 30m "$@"; }

record_stage() { printf '%-13s %5d s  %s\n' "$stage" $((SECONDS - stage_start)) "$1" >>"$scratch/times"; }

summary() {
  local code=$?
  [ $code = 0 ] || record_stage "FAILED (exit $code)"
  printf '\n=== summary (%d s)\n' $SECONDS
  for stage in "${stages[@]}"; do
    grep -s "^$stage " "$scratch/times" || printf '%-22s not run\n' "$stage"
  done
  [ ! -e "$scratch/skipped" ] || cat "$scratch/skipped"
  rm -rf "$scratch"
}

# base_commit prints the commit that the change is compared with.
base_commit() {
  local base=${CI_BASE:-}
  if [ -z "$base" ]; then
    base=$(git merge-base HEAD '@{upstream}' 2>/dev/null || git rev-parse HEAD)
    [ "$base" != "$(git rev-parse HEAD)" ] || base=HEAD~
  fi
  echo "$base"
}

# changed_paths prints the paths that differ from the base commit, and untracked files.
changed_paths() {
  git diff --name-only --no-renames "$(base_commit)" --
  git ls-files --others --exclude-standard
}

# changed_packages prints the directories of changed Go files, and where their cluster tests would be.
changed_packages() {
  {
    sed -nE 's#^(.*)/[^/]*\.go$#./\1\n./\1/clustertest#p' "$scratch/changed"
    sed -nE 's#^(node/internal/[^/]*)/.*\.go$#./\1/clustertest#p' "$scratch/changed"
  } | sort -u
}

# selected STAGE succeeds if a stage belongs to this run.
selected() {
  $full && return
  [[ " ${full_only[*]} " != *" $1 "* ]] && { [ -z "${stage_paths[$1]:-}" ] || grep -qE "${stage_paths[$1]}" "$scratch/changed"; }
}

# run_stages [full] [STAGE...] runs the given stages, or all that are selected.
run_stages() {
  full=false
  if [ "${1:-}" = full ]; then
    full=true
    shift
  fi
  for stage; do
    if ! has "stage_$stage"; then
      echo "unknown stage $stage; choose from: ${stages[*]}" >&2
      exit 2
    fi
  done
  go version
  scratch=$(mktemp -d)
  stage=setup
  stage_start=$SECONDS
  trap summary EXIT
  $full || changed_paths >"$scratch/changed"
  local named=$#
  [ $named -gt 0 ] || set -- "${stages[@]}"
  for stage; do
    [ $named -gt 0 ] || selected "$stage" || continue
    printf '\n=== %s (at %d s)\n' "$stage" $SECONDS
    stage_start=$SECONDS
    "stage_$stage"
    record_stage passed
  done
}
