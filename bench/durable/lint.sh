#!/bin/sh
# Type-checks the benchmark, without Restate's server. node/client/typescript/lint.sh runs ESLint on it.
set -eu
cd "$(dirname "$0")"
../install-drivers.sh durable --omit=optional --loglevel=error
../../node/client/typescript/quorate/node_modules/.bin/tsc
