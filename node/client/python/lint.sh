#!/bin/sh
# Lints the SDK, its tests and its examples, type-checks the SDK and the examples, and checks the SDK's layout. Needs ruff and mypy.
set -eu
cd "$(dirname "$0")"
set -- . ../internal/conformance/testdata ../../../docs/examples ../../../chaos/e2e/applications ../../../chaos/checks/apicheck ../../../bench/sdk/python
ruff check --config pyproject.toml "$@"
ruff format --check --config pyproject.toml "$@"
python3 -B check_imports.py
python3 -B check_introspection.py
mypy
