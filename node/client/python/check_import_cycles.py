"""Fails if the SDK has an import cycle at run time. Imports in functions count; those under `if TYPE_CHECKING` do not."""

import graphlib
import json
import subprocess
import sys
from pathlib import Path

SOURCES = ("quorate", "quorate_worker.py")


def runtime_imports() -> dict[str, list[str]]:
    """Returns the files that each file of the SDK imports."""
    # Without --isolated, Ruff would skip the files that pyproject.toml excludes from linting.
    command = ["ruff", "analyze", "graph", "--isolated", "--preview", "--no-type-checking-imports", *SOURCES]
    output = subprocess.check_output(command, cwd=Path(__file__).parent)
    imports: dict[str, list[str]] = json.loads(output)
    return imports


def main() -> None:
    imports = runtime_imports()
    if not any(imports.values()):
        sys.exit("Ruff found no imports in the SDK; check the output of `ruff analyze graph`")
    try:
        graphlib.TopologicalSorter(imports).prepare()
    except graphlib.CycleError as error:
        cycle = " -> ".join(reversed(error.args[1]))
        sys.exit(f"import cycle: {cycle}\nMove the shared definition to a lower module, or import types under TYPE_CHECKING.")


if __name__ == "__main__":
    main()
