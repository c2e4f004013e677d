#!/bin/sh
# Type-checks the benchmark. The SDKs' lint.sh scripts run ESLint and Ruff on it.
set -eu
cd "$(dirname "$0")"
./install.sh --loglevel=error
node_modules/.bin/tsc
