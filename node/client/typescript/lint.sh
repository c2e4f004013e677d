#!/bin/sh
# Type-checks the worker, the SDK and its examples; run npm ci in both and in docs/examples/web first. Then lints every
# TypeScript and JavaScript file of the repository, except those that eslint.config.mjs ignores. ESLint is installed outside
# the repository, because one of its dependencies contains Go source that ./... would match.
set -eu
cd "$(dirname "$0")"
node_modules/.bin/tsc --noEmit
quorate/node_modules/.bin/tsc --noEmit --project quorate
quorate/node_modules/.bin/tsc --project quorate/tsconfig.examples.json
quorate/node_modules/.bin/tsc --project ../../../docs/examples/web
node --test quorate/lint/layout.test.mjs
tools=$(mktemp -d)
trap 'rm -rf "$tools"' EXIT
# typescript-eslint does not support TypeScript 7. Programs may compile the SDK's declarations with TypeScript 5.9.
npm install --no-audit --no-fund --prefix "$tools" eslint@10.17.0 eslint-plugin-import-x@4.20.6 typescript-eslint@8.80.0 typescript@6.0.3 \
  typescript-5@npm:typescript@5.9.3
node "$tools/node_modules/typescript-5/bin/tsc" --noEmit --strict --module nodenext --skipDefaultLibCheck --typeRoots "$tools/none" \
  quorate/dist/index.d.ts quorate/dist/testing.d.ts
cp eslint.config.mjs "$tools"
cd ../../..
.ci/files '*.ts' '*.[cm]ts' '*.js' '*.[cm]js' |
  xargs -0 "$tools/node_modules/.bin/eslint" --config "$tools/eslint.config.mjs" --no-warn-ignored
