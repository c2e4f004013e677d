"""Fails if a file outside quorate/_introspection reads frames, bytecode, closures or source text, or patches a module or class.

The check reads syntax, so it follows imports and the variables that are assigned from them, but not a function's arguments.
"""

import ast
import re
import sys
from collections.abc import Iterator

from check_imports import Sources, read_sources

FOLDER = "quorate/_introspection/"

# The attributes of frames, tracebacks, code, generators, coroutines, functions and cells, and the hooks of a process.
ATTRIBUTES = re.compile(
    r"(f|tb|co|gi|cr|ag)_[a-z]+|__(code|closure|globals|defaults|kwdefaults|builtins|file|loader|spec)__|cell_contents"
    r"|(get|print)_stack|get_coro|set_task_factory|_scheduled|_ready"
)
MODULES = ("ctypes", "dis", "gc", "linecache", "opcode", "symtable", "tokenize", "traceback", "unittest.mock")
FUNCTIONS = re.compile(
    r"inspect\.(?!(is[a-z]+|signature|unwrap|get_annotations|Parameter|Signature)\b).*"
    r"|(sys|threading)\.(_[a-z]|set|addaudithook).*|builtins\.(globals|locals)"
)
LOOKUPS = ("import_module", "__import__", "imported", "type")  # they return a module, a member of one, or a class
ACCESSORS = ("getattr", "vars", "cast")  # they return one of their arguments, or a part of it
SETTERS = ("setattr", "delattr", "__setattr__", "__delattr__", "setitem", "delitem")
MUTATORS = ("add", "append", "clear", "extend", "insert", "pop", "remove", "setdefault", "update", "__setitem__")


def last_name(node: ast.expr) -> str:
    return ast.unparse(node).rpartition(".")[2]


class File:
    def __init__(self, source: str) -> None:
        self.nodes = list(ast.walk(ast.parse(source)))
        self.imports: dict[str, str] = {}  # the full name of each imported variable
        self.modules: set[str] = set()  # the variables of `import` statements
        for node in self.nodes:
            if isinstance(node, ast.Import):
                for alias in node.names:
                    package = alias.name.partition(".")[0]
                    self.imports[alias.asname or package] = alias.name if alias.asname else package
                    self.modules.add(alias.asname or package)
            elif isinstance(node, ast.ImportFrom):
                base = "." * node.level + (node.module or "")
                self.imports |= {alias.asname or alias.name: f"{base}.{alias.name}" for alias in node.names}

    def full_name(self, node: ast.AST) -> str:
        if isinstance(node, ast.Attribute) and (owner := self.full_name(node.value)):
            return f"{owner}.{node.attr}"
        return self.imports.get(node.id, f"builtins.{node.id}") if isinstance(node, ast.Name) else ""

    def reads(self) -> Iterator[tuple[int, str]]:
        for node in self.nodes:
            match node:
                case ast.Attribute(attr=name) | ast.Constant(str(name)) if ATTRIBUTES.fullmatch(name):
                    yield node.lineno, name
                case ast.Call(args=[ast.Constant(str(name)), *_]) if last_name(node.func) in LOOKUPS and name in MODULES:
                    yield node.lineno, name
                case ast.Call(ast.Name("getattr"), [owner, ast.Constant(str(name)), *_]):
                    if is_introspection(f"{self.full_name(owner)}.{name}"):
                        yield node.lineno, name
                case ast.Attribute() | ast.Name() if is_introspection(self.full_name(node)):
                    yield node.lineno, self.full_name(node)

    def is_foreign(self, node: ast.expr, aliases: set[str]) -> bool:
        """Returns whether the expression is a module, a class, or an object that one of them holds."""
        match node:
            case ast.Name(name):
                return name in self.imports or name in aliases
            case ast.Attribute(attr="__class__"):
                return True
            case ast.Attribute(value) | ast.Subscript(value) | ast.Call(ast.Attribute(value, "get")) if self.is_container(node):
                return self.is_foreign(value, aliases)
            case ast.Call(function, arguments) if last_name(function) in ACCESSORS and arguments:
                return self.is_foreign(arguments[-1 if last_name(function) == "cast" else 0], aliases)
            case ast.Call(function):
                return last_name(function) in LOOKUPS
        return False

    def is_container(self, node: ast.expr) -> bool:
        """The get of a context variable returns the caller's own value, so only that of sys.modules counts."""
        return not isinstance(node, ast.Call) or self.full_name(node.func) == "sys.modules.get"

    def aliases(self, scope: list[ast.AST], outer: set[str]) -> set[str]:
        """Returns the variables that the nodes assign from a foreign expression."""
        found = set(outer)
        for node in scope:
            match node:
                case ast.Assign([ast.Name(name)], value) | ast.NamedExpr(ast.Name(name), value):
                    found |= {name} if self.is_foreign(value, found) else set()
                case ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
                    found |= {name} if self.is_foreign(value, found) else set()
        return found

    def changed_object(self, node: ast.AST) -> ast.expr | None:
        match node:
            case ast.Attribute(owner, ctx=ast.Store() | ast.Del()) | ast.Subscript(owner, ctx=ast.Store() | ast.Del()):
                return owner
            case ast.Call(function, [owner, *_]) if last_name(function) in SETTERS:
                return owner
            case ast.Call(ast.Attribute(owner, method)) if method in MUTATORS:
                is_function = ast.unparse(owner) in self.modules  # os.remove, unlike sys.path.remove
                is_own_object = self.full_name(owner).startswith(".")  # the SDK's objects may have such methods
                return None if is_function or is_own_object else owner
        return None

    def patches(self) -> Iterator[tuple[int, str]]:
        functions = [list(ast.walk(node)) for node in self.nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
        in_functions = {node for scope in functions for node in scope}
        top = [node for node in self.nodes if node not in in_functions]
        module_aliases = self.aliases(top, set())
        for scope in top, *functions:
            aliases = self.aliases(scope, module_aliases)
            for node in scope:
                if (owner := self.changed_object(node)) and self.is_foreign(owner, aliases):
                    yield owner.lineno, ast.unparse(owner)


def is_introspection(name: str) -> bool:
    return bool(FUNCTIONS.fullmatch(name)) or any(f"{name}.".startswith(f"{module}.") for module in MODULES)


def introspection_problems(sources: Sources) -> Iterator[str]:
    for path, source in sources.items():
        if not path.startswith(FOLDER):
            file = File(source)
            found = {line: f"uses {name}" for line, name in file.reads()}
            found |= {line: f"changes {name}" for line, name in file.patches()}
            for line, problem in sorted(found.items()):
                yield f"{path}:{line}: {problem}, which only {FOLDER} may do; ask the program for the fact instead"


def main() -> None:
    if problems := list(introspection_problems(read_sources())):
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
