#!/bin/sh
# Type-checks and lints the worker; run npm ci first. ESLint is installed outside the
# repository, because one of its dependencies contains Go source that ./... would match.
set -eu
cd "$(dirname "$0")"
node_modules/.bin/tsc --noEmit
tools=$(mktemp -d)
trap 'rm -rf "$tools"' EXIT
npm install --no-audit --no-fund --prefix "$tools" eslint@9.39.5 typescript-eslint@8.77.0 typescript@5.9.3
cp eslint.config.mjs "$tools"
"$tools/node_modules/.bin/eslint" --config "$tools/eslint.config.mjs" src
