#!/bin/sh
# Builds the TypeScript SDK and installs BullMQ. The arguments go to npm.
set -eu
cd "$(dirname "$0")"
sdk=../../node/client/typescript/quorate
[ -d "$sdk/node_modules" ] || (cd "$sdk" && npm ci --no-audit --no-fund)
"$sdk/node_modules/.bin/tsc" --project "$sdk"
npm install --no-save --no-audit --no-fund "$@" # follows the lock file, and keeps what is installed
