#!/bin/sh
# Type-checks the benchmark. The SDKs' lint.sh scripts run ESLint and Ruff on it.
set -eu
cd "$(dirname "$0")"
../install-drivers.sh sdk --loglevel=error
../../node/client/typescript/quorate/node_modules/.bin/tsc
