#!/bin/sh
# Lints every Python file of the repository, except those that pyproject.toml excludes. Also type-checks the SDK and the
# examples, and checks the SDK's layout. Needs git, ruff and mypy.
set -eu
cd "$(dirname "$0")"
run_ruff() { ../../../.ci/files ':/*.py' ':/*.pyi' pyproject.toml | xargs -0 ruff "$@" --config pyproject.toml --force-exclude; }
run_ruff check
run_ruff format --check
python3 -B check_imports.py
python3 -B check_introspection.py
mypy
