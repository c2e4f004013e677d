#!/bin/sh
# Lints the SDK and its test program, and type-checks the SDK. Needs ruff and mypy.
set -eu
cd "$(dirname "$0")"
ruff check --config pyproject.toml . ../internal/conformance/testdata
ruff format --check --config pyproject.toml . ../internal/conformance/testdata
mypy
