"""Fails if an import of the SDK goes against the order of its folders or closes a cycle, or if a header omits a file.

Imports in functions count. Those under `if TYPE_CHECKING` do not, because they never run.
"""

import ast
import graphlib
import importlib.util
import sys
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

Sources = dict[str, str]  # by path, such as "quorate/_core/codec.py"

# Each of these folders may import the earlier ones.
LAYERS = ("_core", "_introspection", "_transport", "_tasks", "_proxy", "_steps", "_worker")
MEMORY = "_memory"  # it may import all layers, as may each folder in ADAPTERS
ADAPTERS = "_adapters"
TOP = "the top"  # it may import anything
TOP_MODULES = ("", "_app", "langgraph", "openai_agents", "testing")
# Stored values contain the names of these modules, so they cannot move into the folders to which they belong.
PINNED = {
    **dict.fromkeys(("_effects", "_errors", "_middleware", "_outages", "_query", "_records", "_rules"), "_core"),
    "_context": "_worker",
}


def read_sources() -> Sources:
    root = Path(__file__).parent
    paths = [*sorted(root.glob("quorate/**/*.py")), root / "quorate_worker.py"]
    return {path.relative_to(root).as_posix(): path.read_text(encoding="utf-8") for path in paths}


def module_name(path: str) -> str:
    return path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def folder_of(module: str) -> str | None:
    """Returns None for a module that has no place in the order."""
    first, _, rest = module.partition(".")[2].partition(".")
    if first == ADAPTERS:
        return f"{ADAPTERS}/{rest.partition('.')[0]}"
    if first in PINNED:
        return PINNED[first]
    if first in TOP_MODULES:
        return TOP
    return first if first in (*LAYERS, MEMORY) else None


def may_import(importer: str, imported: str) -> bool:
    if importer in (imported, TOP):
        return True
    return imported in (LAYERS[: LAYERS.index(importer)] if importer in LAYERS else LAYERS)


def runtime_nodes(node: ast.AST) -> Iterator[ast.AST]:
    yield node
    if isinstance(node, ast.If) and ast.unparse(node.test) in ("TYPE_CHECKING", "typing.TYPE_CHECKING"):
        children: list[ast.AST] = [*node.orelse]
    else:
        children = list(ast.iter_child_nodes(node))
    for child in children:
        yield from runtime_nodes(child)


def imported_names(path: str, source: str) -> Iterator[tuple[int, str]]:
    """Yields the line and the absolute name of each imported module or member."""
    package = ".".join(PurePosixPath(path).parent.parts)
    for node in runtime_nodes(ast.parse(source)):
        match node:
            case ast.Import():
                yield from ((node.lineno, alias.name) for alias in node.names)
            case ast.ImportFrom():
                base = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
                yield from ((node.lineno, f"{base}.{alias.name}") for alias in node.names)
            case ast.Call(args=[ast.Constant(str(name)), *_]) if ast.unparse(node.func).endswith(("import_module", "__import__")):
                yield node.lineno, importlib.util.resolve_name(name, package)


def import_problems(sources: Sources) -> Iterator[str]:
    graph: dict[str, set[str]] = {module_name(path): set() for path in sources}
    for path, source in sources.items():
        module = module_name(path)
        folder = folder_of(module)
        if folder is None:
            yield f"{path}: the top holds only the public API; move this file into one of {', '.join(LAYERS)}"
            continue
        for line, name in imported_names(path, source):
            target = name if name in graph else name.rpartition(".")[0]
            if target not in graph:
                continue
            graph[module].add(target)
            other = folder_of(target)
            if other and not may_import(folder, other):
                yield f"{path}:{line}: {folder} may not import {target}; move the definition down, or pass it as an argument"
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        cycle = " -> ".join(reversed(error.args[1]))
        yield f"import cycle: {cycle}; move the shared definition to a lower module, or import types under TYPE_CHECKING"


def header_problems(sources: Sources) -> Iterator[str]:
    """A folder's __init__.py is only a docstring, in which each file and subfolder starts a line."""
    for path in map(PurePosixPath, sources):
        entry = path.parent if path.name == "__init__.py" else path
        if len(entry.parts) > 2:
            header = f"{entry.parent}/__init__.py"
            listed = [line.split()[0].rstrip("/") for line in sources.get(header, "").splitlines() if line.strip()]
            if entry.stem not in listed:
                yield f"{header}: add a line that says what {entry.stem} holds"
        if entry is not path and len(entry.parts) > 1:
            tree = ast.parse(sources[str(path)])
            if len(tree.body) != 1 or not ast.get_docstring(tree):
                yield f"{path}: a folder's header is a docstring without code"


def main() -> None:
    sources = read_sources()
    if problems := [*import_problems(sources), *header_problems(sources)]:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
