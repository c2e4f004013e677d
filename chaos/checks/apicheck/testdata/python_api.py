"""Prints the public interface of the Python SDKs in a directory, in the form that sdk_test.go reads."""

import importlib
import importlib.abc
import importlib.machinery
import inspect
import json
import re
import sys
import types
import typing
from collections.abc import Sequence
from pathlib import Path
from typing import Any

OPTIONAL_DEPENDENCIES = ("agents", "openai", "langchain_core", "langgraph")
PROTOCOLS = ("__call__", "__enter__", "__exit__", "__aenter__", "__aexit__", "__iter__", "__aiter__", "__await__")

api: dict[str, dict[str, Any]] = {}


class StubModule(types.ModuleType):
    def __getattr__(self, name: str) -> type:
        if name.startswith("__"):
            raise AttributeError(name)
        return type(name, (), {"__module__": self.__name__, "__class_getitem__": classmethod(lambda cls, _: cls)})


class StubImporter(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    """Lets an adapter be imported without its framework."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> importlib.machinery.ModuleSpec | None:
        if name.partition(".")[0] not in OPTIONAL_DEPENDENCIES:
            return None
        return importlib.machinery.ModuleSpec(name, self, is_package=True)

    def create_module(self, spec: importlib.machinery.ModuleSpec) -> types.ModuleType:
        return StubModule(spec.name)

    def exec_module(self, module: types.ModuleType) -> None:
        pass


def ours(value: object) -> bool:
    return str(getattr(value, "__module__", "")).startswith("quorate")


def parameter(p: inspect.Parameter) -> dict[str, Any]:
    stars = {"VAR_POSITIONAL": "*", "VAR_KEYWORD": "**"}.get(p.kind.name, "")
    return {
        "name": stars or p.name,
        "optional": bool(stars) or p.default is not p.empty,
        "positional": p.kind not in (p.KEYWORD_ONLY, p.VAR_KEYWORD),
        "keyword": p.kind not in (p.POSITIONAL_ONLY, p.VAR_POSITIONAL),
    }


def describe_keys(path: str, options: Any) -> None:
    for key in options.__annotations__:
        api[f"{path}.{key}"] = {"kind": "key", "requiredBy": path if key in options.__required_keys__ else ""}


def describe_function(path: str, function: Any) -> None:
    parameters = inspect.signature(function).parameters.values()
    kind = "async function" if inspect.iscoroutinefunction(function) else "function"
    api[path] = {"kind": kind, "signatures": [[parameter(p) for p in parameters]]}
    for p in parameters:
        if unpacked := re.search(r"Unpack\[(?:[\w.]*\.)?(\w+)", str(p.annotation)):
            describe_keys(path, inspect.unwrap(function).__globals__[unpacked[1]])


def takes_internals(constructor: Any) -> bool:
    """Reports whether a constructor requires an object that only the SDK can create."""
    exported = sys.modules["quorate"].__all__
    for p in inspect.signature(constructor).parameters.values():
        for name in re.findall(r"\w+", str(p.annotation)) if p.default is p.empty else []:
            value = constructor.__globals__.get(name)
            if inspect.isclass(value) and value.__module__.startswith("quorate._") and name not in exported:
                return True
    return False


def describe_class(path: str, cls: type) -> None:
    api[path] = {"kind": "class"}
    if typing.is_typeddict(cls):
        describe_keys(path, cls)
        return
    for base in reversed(cls.__mro__):
        if issubclass(base, BaseException):
            api[f"{path} extends {base.__name__}"] = {"kind": "base"}
        if not ours(base):
            continue
        assigned = re.findall(r"\bself\.(\w+)(?=(?:, self\.\w+)*(?::[^=\n]+)? = )", inspect.getsource(base))
        for name in [*inspect.get_annotations(base), *assigned, *vars(base)]:
            member = getattr(cls, name, None)
            if name.startswith("_") and name not in PROTOCOLS:
                continue
            if inspect.isroutine(member):
                describe_function(f"{path}.{name}", member)
            else:
                api[f"{path}.{name}"] = {"kind": "value"}
    constructor = inspect.getattr_static(cls, "__init__")
    if inspect.isfunction(constructor) and not takes_internals(constructor):
        describe_function(f"{path}()", constructor)


def public_names(module: types.ModuleType) -> list[str]:
    defined = re.findall(r"^(?:class |def |async def |(?=\w+(?::.+)? = ))([A-Za-z]\w*)", inspect.getsource(module), re.MULTILINE)
    return list(getattr(module, "__all__", [name for name in defined if hasattr(module, name)]))


def describe_module(module: types.ModuleType) -> None:
    for name in public_names(module):
        path = f"{module.__name__}.{name}"
        value = getattr(module, name)
        if inspect.isclass(value) and ours(value):
            describe_class(path, value)
        elif inspect.isfunction(value):
            describe_function(path, value)
        else:
            api[path] = {"kind": "value"}


def main(root: Path) -> None:
    sys.dont_write_bytecode = True
    sys.path.insert(0, str(root))
    sys.meta_path.insert(0, StubImporter())
    submodules = [f"quorate.{file.stem}" for file in root.glob("quorate/[!_]*.py")]
    for name in ["quorate", "quorate_worker", *submodules]:
        describe_module(importlib.import_module(name))
    json.dump(api, sys.stdout)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
