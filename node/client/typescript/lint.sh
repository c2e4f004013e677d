#!/bin/sh
# Type-checks and lints the worker and the SDK; run npm ci in both first. ESLint is installed
# outside the repository, because one of its dependencies contains Go source that ./... would match.
set -eu
cd "$(dirname "$0")"
node_modules/.bin/tsc --noEmit
quorate/node_modules/.bin/tsc --noEmit --project quorate
tools=$(mktemp -d)
trap 'rm -rf "$tools"' EXIT
npm install --no-audit --no-fund --prefix "$tools" eslint@9.39.5 typescript-eslint@8.77.0 typescript@5.9.3
cp eslint.config.mjs "$tools"
cd ..
"$tools/node_modules/.bin/eslint" --config "$tools/eslint.config.mjs" typescript/src typescript/quorate/src internal/conformance/testdata/agent.ts
