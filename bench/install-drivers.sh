#!/bin/sh
# Usage: install-drivers.sh FOLDER [NPM ARGUMENTS]
# Builds the TypeScript SDK, and installs the peers that the drivers in bench/FOLDER use.
set -eu
cd "$(dirname "$0")/$1"
shift
sdk=../../node/client/typescript/quorate
[ -d "$sdk/node_modules" ] || (cd "$sdk" && npm ci --no-audit --no-fund)
"$sdk/node_modules/.bin/tsc" --project "$sdk"
npm install --no-save --no-audit --no-fund "$@" # follows the lock file, and keeps what is installed
