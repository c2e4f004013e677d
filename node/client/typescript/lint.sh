#!/bin/sh
# Type-checks and lints the worker, the SDK and its examples, and lints the benchmark; run npm ci in both first. ESLint is installed
# outside the repository, because one of its dependencies contains Go source that ./... would match.
set -eu
cd "$(dirname "$0")"
node_modules/.bin/tsc --noEmit
quorate/node_modules/.bin/tsc --noEmit --project quorate
quorate/node_modules/.bin/tsc --project quorate/tsconfig.examples.json
node --test quorate/lint/layout.test.mjs
tools=$(mktemp -d)
trap 'rm -rf "$tools"' EXIT
npm install --no-audit --no-fund --prefix "$tools" eslint@9.39.5 eslint-plugin-import-x@4.20.5 typescript-eslint@8.77.0 typescript@5.9.3
cp eslint.config.mjs "$tools"
cd ../../..
"$tools/node_modules/.bin/eslint" --config "$tools/eslint.config.mjs" node/client/typescript/src node/client/typescript/quorate/src node/client/typescript/quorate/test \
  node/client/typescript/quorate/lint node/client/typescript/quorate/prune-dist.mjs \
  node/client/internal/conformance/testdata/agent.ts docs/examples/typescript bench/durable/src bench/sdk/src \
  node/client/typescript/frameworks/examples node/client/typescript/frameworks/tests chaos/e2e/interop/testdata/models chaos/e2e/interop/testdata/clients/*.mjs \
  node/client/typescript/clients/examples node/client/typescript/clients/tests chaos/checks/apicheck/testdata
