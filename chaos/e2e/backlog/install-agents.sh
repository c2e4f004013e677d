#!/bin/sh
# Installs the pinned coding agents in testdata/agents, unless they are there. Needs Node.js 26.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/testdata/agents"
cmp -s package-lock.json node_modules/.installed && exit
npm ci --ignore-scripts --no-audit --no-fund
# Two packages put their binary in place with a script, and one of those also runs it.
home=$(mktemp -d)
trap 'rm -rf "$home"' EXIT
for script in @anthropic-ai/claude-code/install.cjs opencode-ai/postinstall.mjs; do
  "$here/isolate.sh" env HOME="$home" node "node_modules/$script"
done
cp package-lock.json node_modules/.installed
