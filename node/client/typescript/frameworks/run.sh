#!/bin/sh
# Checks the framework adapters as a user gets them: from the packed quorate package, beside the real frameworks.
# Run npm ci here and in ../quorate first.
#
#   run.sh types                   type-checks the adapters and the examples
#   run.sh test BINARY [FILE...]   runs the tests on a secure cluster of three nodes
set -eu
mode=$1
[ "$mode" = types ] || { QUORATE_BINARY=$(realpath "$2") && export QUORATE_BINARY && shift 2; }
cd "$(dirname "$0")"
rm -rf build node_modules/quorate
mkdir build node_modules/quorate
(cd ../quorate && npm pack --silent --pack-destination ../frameworks/build >/dev/null)
tar -xzf build/quorate-*.tgz -C node_modules/quorate --strip-components 1
if [ "$mode" = types ]; then
  cp -R ../quorate/src build/src # only here can the source find the frameworks
  find build/src -name README.md -delete # their relative links would be broken here
  exec node_modules/.bin/tsc
fi
exec node_modules/.bin/vitest run "$@"
