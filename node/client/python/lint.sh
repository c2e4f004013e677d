#!/bin/sh
# Lints the SDK, its tests and its examples, and type-checks the SDK and the examples. Needs ruff and mypy.
set -eu
cd "$(dirname "$0")"
set -- . ../internal/conformance/testdata ../../../docs/examples ../../../chaos/e2e/applications ../../../chaos/checks/apicheck ../../../bench/sdk/python
ruff check --config pyproject.toml "$@"
ruff format --check --config pyproject.toml "$@"
mypy
