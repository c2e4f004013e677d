#!/usr/bin/env bash
# Starts the report shop with a node and the mock providers. Ctrl-C stops them all, and deletes their data.
#
#   PORT            the shop's port, by default 8000; the next five ports are used too
#   PYTHON          the interpreter, by default python3
#   QUORATE_SOURCE  the clone of Quorate, if this directory is a copy
#   QUORATE_BINARY  the quorate program, by default a new build
set -euo pipefail
cd "$(dirname "$0")"
language=${1:-}
port=${PORT:-8000}
python=${PYTHON:-python3}
clone=${QUORATE_SOURCE:-$(cd ../../.. && pwd)}
quorate=${QUORATE_BINARY:-}
unset "${!QUORATE_@}" # the settings of another cluster
shop=http://127.0.0.1:$port
public=127.0.0.1:$((port + 1))
mock=127.0.0.1:$((port + 2))
api=127.0.0.1:$((port + 3))

fail() {
  echo "$*" >&2
  exit 1
}

listens() { (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

command -v go >/dev/null || fail "Install Go 1.27 or later."
[ -d "$clone/cmd/quorate" ] || fail "$clone is not a clone of Quorate. Set QUORATE_SOURCE to one."
for each in $(seq "$port" $((port + 5))); do
  ! listens "$each" || fail "Port $each is in use. Choose six free ports, as in: PORT=9000 $0 $language"
done
case $language in
python)
  "$python" -c 'import tomllib' 2>/dev/null || fail "Install Python 3.11 or later, or set PYTHON to it."
  "$python" -c 'import fastapi, httpx, openai, uvicorn' 2>/dev/null ||
    fail "Install the packages, best in a virtual environment: $python -m pip install fastapi httpx openai uvicorn"
  export PYTHONPATH=$clone/node/client/python
  application=("$python" -m uvicorn app:web --port "$port" --no-access-log)
  ;;
typescript)
  { command -v npm >/dev/null && node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'; } || fail "Install Node.js 26 or later, with npm."
  if [ ! -e node_modules/quorate/dist/index.js ]; then
    npm ci --no-audit --no-fund --prefix "$clone/node/client/typescript/quorate"
    npm install --no-audit --no-fund "$clone/node/client/typescript/quorate"
  fi
  application=(node server.ts)
  ;;
*) fail "Usage: $0 python|typescript" ;;
esac

# ---- The four processes

run_node() {
  exec "$quorate" start --data-dir "$data/node" --cluster-key "$data/cluster.key" --bootstrap-expect 1 --log-level warn \
    --api "$api" --peer "127.0.0.1:$((port + 4))" --gossip "127.0.0.1:$((port + 5))" \
    > >(cat) 2>&1 # on a terminal, the node would ask you to create a token
}

run_mock() { exec "$data/mock" -listen "$mock"; }

# Browsers and providers do not trust the node's own CA. In production, a reverse proxy has this job.
run_proxy() {
  QUORATE_API=https://$api QUORATE_TLS_CA=$data/ca.pem QUORATE_TOKEN_FILE=$data/shop.token exec "$quorate" local --listen "$public"
}

run_shop() {
  QUORATE_API=http://$public QUORATE_PUBLIC_URL=http://$public QUORATE_TOKEN_FILE=$data/shop.token \
    PROVIDER_URL=http://$mock PORT=$port exec "${application[@]}"
}

# start NAME PORT gives the process a group of its own, so that Ctrl-C reaches only this script, which stops them in order.
start() {
  set -m
  "run_$1" </dev/null &
  set +m
  echo $! >"$data/$1.pid"
  until listens "$2"; do
    kill -0 $! 2>/dev/null || fail "The $1 did not start."
    sleep 0.1
  done
}

# supervise NAME PORT restarts a process that was stopped or killed, as a service manager would.
supervise() {
  local pid status=0
  pid=$(<"$data/$1.pid")
  ! kill -0 "$pid" 2>/dev/null || return 0
  wait "$pid" || status=$?
  rm "$data/$1.pid"
  [ "$status" -eq 0 ] || [ "$status" -gt 128 ] || fail "The $1 failed with status $status."
  echo "The $1 ended with status $status. Restarting it."
  start "$@"
}

stop_all() {
  trap '' INT TERM HUP
  for name in shop mock proxy node; do
    if [ -e "$data/$name.pid" ] && kill "$(<"$data/$name.pid")" 2>/dev/null; then
      wait "$(<"$data/$name.pid")" || true
    fi
  done
  rm -rf "$data"
}

data=$(mktemp -d)
trap stop_all EXIT
trap exit INT TERM HUP

echo "Building. The first build takes a few minutes."
go -C "$clone" build -o "$data/mock" ./docs/examples/mock
if [ -z "$quorate" ]; then
  quorate=$data/quorate
  go -C "$clone" build -o "$quorate" ./cmd/quorate
fi
"$quorate" keygen >"$data/cluster.key"
start node $((port + 3))
start mock $((port + 2))

# ---- What an operator sets up once. At this price, a report costs 0.50.

admin() { QUORATE_API=unix:$data/node/admin.sock "$quorate" "$@"; }

until admin status >/dev/null 2>&1; do
  supervise node $((port + 3))
  sleep 0.1
done
admin cluster ca >"$data/ca.pem"
admin token create --name shop --role agent,submitter --fleet shop >"$data/shop.token" 2>/dev/null
echo mock-key-that-opens-nothing | admin credential put openai --preset openai --origin "http://$mock" --price 'gpt-5=0/1000'
admin budget set plans --fleet shop --each-customer --money-per-month 2

start proxy $((port + 1))
start shop "$port"
cat <<END

The shop is at $shop. Ctrl-C stops it. In another terminal, try:

  kill -9 \$(cat $data/shop.pid)    # or node.pid; the process restarts, and orders continue
  QUORATE_API=unix:$data/node/admin.sock $quorate budget override plans acme --money-per-month 10

END
while sleep 0.5; do
  supervise node $((port + 3))
  supervise proxy $((port + 1))
  supervise mock $((port + 2))
  supervise shop "$port"
done
