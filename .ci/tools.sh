# Installs the tools of the selected stages, before the first stage runs. Debian packages need root, npm packages
# need Node.js 26, and conda-forge's programs need micromamba. Whatever has no place in the checkout goes into $tools,
# which the end of the run deletes.

real_time_tools='binary shell-tools? pip? typescript-worker? typescript-sdk? nginx?'
all_e2e_tools="$real_time_tools prometheus?"

# The tools of each stage. If one cannot be installed, the gate skips the stage, and a full run fails. A tool with a
# question mark is optional: the stage still runs, and the tests that need the tool skip themselves.
declare -A stage_tools=(
  [lint]='go-modules shell-linters?'
  [lint-python]='python-linters'
  [lint-typescript]='typescript-worker typescript-sdk typescript-frameworks typescript-web'
  [compat]='python3.11? typescript-sdk?'
  [quick]='typescript-worker?'
  [tour]='binary python3.11 shell-tools?'
  [real-time]=$real_time_tools
  [e2e]="$all_e2e_tools browser?"
  [race]='c-compiler'
  [python]='binary python-agents? python-langgraph?'
  [typescript]='binary typescript-sdk typescript-frameworks bun?'
  [released-sdks]=$all_e2e_tools
  [sdk-clients]='binary typescript-sdk typescript-clients python-agents python-clients python-newest'
  [interop]='binary mcp-server shell-tools? nginx? haproxy? prometheus? tinyproxy? namespaces? typescript-sdk? interop-clients?'
  [protocols]='protocol-suites'
  [tutorials]='binary go-modules shell-tools? pip? venv? typescript-sdk?'
  [web]='binary chromium python-web typescript-sdk typescript-web'
  [kubernetes]='binary kubernetes? namespaces?'
  [e2e-chaos]=$all_e2e_tools
  [e2e-programs]=$all_e2e_tools
  [kills]=$real_time_tools
  [race-services]='c-compiler'
  [race-work]='c-compiler'
  [race-admin]='c-compiler'
  [race-clusters]='c-compiler'
  [release]='dpkg? qemu?'
)

# install_tool NAME installs one tool, and fails if it cannot.
install_tool() {
  case $1 in
  go-modules) go mod download || exit ;; # the project's own build must work, so its failure ends the run
  binary) make -s build || exit ;;
  mcp-server) go build -o "$tools/mcp-server" github.com/modelcontextprotocol/go-sdk/conformance/everything-server || exit ;;

  shell-tools) apt_install curl curl && apt_install jq jq && apt_install openssl openssl && apt_install ssh-keygen openssh-client ;;
  shell-linters) { has shellcheck && has actionlint; } || conda_create shell-linters shellcheck actionlint ;;
  c-compiler) apt_install "${CC:-gcc}" gcc libc6-dev ;;
  nginx) apt_install nginx nginx ;;
  haproxy) apt_install haproxy haproxy ;;
  prometheus) apt_install promtool prometheus ;;
  tinyproxy) apt_install tinyproxy tinyproxy-bin ;;
  namespaces) apt_install ip iproute2 && unshare --net --mount true ;;
  dpkg) has dpkg-deb && apt_install update-ca-certificates ca-certificates ;;
  qemu) apt_install qemu-arm qemu-user ;;
  chromium) apt_install chromium chromium ;;
  browser) ! $full || { apt_install chromium chromium && npm_ci node/internal/server/console/check; } ;; # -short opens none

  python3.11) python3 -c 'import tomllib' ;;
  pip) python3 -m pip --version >/dev/null 2>&1 || apt_install pip3 python3-pip ;;
  venv) python3 -c 'import ensurepip' 2>/dev/null || apt_install python3-venv python3-venv ;;
  python-linters) { has ruff && has mypy; } || conda_create python-linters ruff mypy ;;
  python-agents) conda_create python-agents python=3.12 openai-agents=0.10 ;;
  python-langgraph) conda_create python-langgraph python=3.12 langgraph=1.1 ;;
  python-web) conda_create python-web python=3.12 fastapi uvicorn httpx openai ;;
  python-clients)
    conda_create python-clients python=3.11 postgresql redis-server psycopg psycopg2 asyncpg sqlalchemy pymysql \
      mysql-connector-python redis-py grpcio boto3 mcp=1 openai opentelemetry-sdk &&
      chmod a+x "$scratch" # PostgreSQL runs as an unprivileged user
    ;;
  python-newest) conda_create python-newest python=3.12 anthropic openai mcp httpx httpx2 ;; # unpinned, to notice a breaking release
  kubernetes) conda_create kubernetes kubernetes-server=1.34 kubernetes-client=1.34 etcd ;;

  bun) npm_install bun bun@1.5.0 ;;
  typescript-worker) npm_ci node/client/typescript ;;
  typescript-sdk) npm_ci node/client/typescript/quorate ;;
  typescript-frameworks) npm_ci node/client/typescript/frameworks ;;
  typescript-web) npm_ci docs/examples/web ;;
  typescript-clients) npm_ci node/client/typescript/clients ;;
  interop-clients)
    npm_ci chaos/e2e/interop/testdata/models &&
      npm_ci chaos/e2e/interop/testdata/clients &&
      npm_ci chaos/e2e/interop/testdata/mcp
    ;;
  protocol-suites)
    npm_install protocols @redocly/cli@2.101.1 @modelcontextprotocol/conformance@0.2.0-alpha.12 @modelcontextprotocol/inspector@2.19.0 &&
      npm_install a2a @a2a-js/sdk@1.3.0
    ;;

  *)
    echo "unknown tool $1 in .ci/tools.sh" >&2
    exit 2
    ;;
  esac
}

declare -A tool_state=()

# install_tools STAGE... installs each tool of the stages once.
install_tools() {
  local tool
  for tool in $(tools_of "$@"); do
    tool=${tool%\?}
    [ -z "${tool_state[$tool]:-}" ] || continue
    echo "installing $tool (at $SECONDS s)"
    if install_tool "$tool"; then
      tool_state[$tool]=installed
    else
      tool_state[$tool]=missing
      skip "cannot install $tool; see .ci/tools.sh"
    fi
  done
}

tools_of() {
  local name
  for name; do
    echo "${stage_tools[$name]:-}"
  done
}

installed() { [ "${tool_state[$1]:-}" = installed ]; }

# missing_tools STAGE... prints the required tools that could not be installed.
missing_tools() {
  local tool
  for tool in $(tools_of "$@"); do
    [[ $tool == *\? ]] || installed "$tool" || echo "$tool"
  done
}

has() { command -v "$1" >/dev/null; }

# has_node succeeds if npm and Node.js 26 or later are installed.
has_node() { has node && has npm && [ "$(node -p 'process.versions.node.split(".")[0]')" -ge 26 ]; }

# apt_install COMMAND PACKAGE... installs the packages unless the command exists.
apt_install() {
  has "$1" && return
  [ "$(id -u)" = 0 ] && has apt-get && apt-get update -qq && apt-get install -y -qq --no-install-recommends "${@:2}" >/dev/null
}

# conda_create NAME PACKAGE... creates an environment in $conda/NAME.
conda_create() { has micromamba && micromamba create -y -q -p "$conda/$1" -c conda-forge "${@:2}"; }

# with_conda NAME COMMAND... runs a command with the programs of an environment, if that was created.
with_conda() { PATH=$conda/$1/bin:$PATH "${@:2}"; }

# npm_install NAME PACKAGE... installs packages in $tools/NAME.
npm_install() { has_node && timeout 300 npm install --no-audit --no-fund --loglevel=error --prefix "$tools/$1" "${@:2}"; }

# npm_ci DIR installs a directory's locked dependencies. That also compiles the TypeScript SDK, so a failure ends the run.
npm_ci() {
  has_node || return
  if ! (cd "$1" && timeout 300 npm ci --no-audit --no-fund --loglevel=error); then
    rm -rf "$1/node_modules" # tests must not find a partial installation
    exit 1
  fi
}
