"""Tells an application's data from code, clients and the objects of libraries, and reads the members of any object."""

import dataclasses
import enum
import functools
import io
import re
import sys
import traceback
import types
from collections import ChainMap, Counter, OrderedDict, UserDict, UserList, defaultdict, deque
from contextlib import suppress
from typing import Any

from .._core.codec import TEXT_TYPES

SEQUENCES = (list, deque, tuple, bytearray)
SETS = (set, frozenset)
SCALARS: frozenset[type] = frozenset({str, int, float, bool, type(None)})
CONTAINERS = (dict, *SEQUENCES, *SETS)
_LIBRARY_CONTAINERS = (*CONTAINERS, ChainMap, Counter, OrderedDict, UserDict, UserList, defaultdict, types.SimpleNamespace)
_CLIENT_METHODS = ("__enter__", "__aenter__", "aclose", "connect")


def package_of(cls: type) -> str:
    return cls.__module__.partition(".")[0]


def application_packages(context: object) -> frozenset[str]:
    """Returns the packages of the SDK's caller and of the context's class, which may be installed like any library."""
    callers = (frame.f_globals.get("__name__", "").partition(".")[0] for frame, _ in traceback.walk_stack(sys._getframe()))
    packages = {next((package for package in callers if package != "quorate"), "")}
    if not any(hasattr(type(context), name) for name in _CLIENT_METHODS):
        packages.add(package_of(type(context)))
    return frozenset(packages - sys.stdlib_module_names - {"quorate", "agents"})


@functools.lru_cache(maxsize=1024)
def is_data_class(cls: Any, packages: frozenset[str]) -> bool:
    """Data are containers, dataclasses, Pydantic models and the application's plain classes. packages are the application's."""
    package = package_of(cls)
    if cls in _LIBRARY_CONTAINERS:
        return True
    if package in ("quorate", "agents") or issubclass(cls, (enum.Enum, type, BaseException, *SCALARS, *TEXT_TYPES)):
        return False
    if dataclasses.is_dataclass(cls) or hasattr(cls, "model_fields"):
        return True
    return not (is_library(package, packages) or any(hasattr(cls, name) for name in _CLIENT_METHODS))


def is_library(package: str, packages: frozenset[str]) -> bool:
    file = getattr(sys.modules.get(package), "__file__", None) or ""
    is_installed = package not in packages and re.search(r"(site|dist)-packages", file)
    return bool(package == "quorate" or package in sys.stdlib_module_names or is_installed)


@functools.lru_cache(maxsize=1024)
def is_application_client(cls: Any, packages: frozenset[str]) -> bool:
    """Returns whether only a client's methods keep one of the application's classes from being data."""
    return _has_client_methods(cls) and not (package_of(cls) == "agents" or is_library(package_of(cls), packages))


def is_library_client(cls: type, packages: frozenset[str]) -> bool:
    """The base classes in contextlib have no attributes."""
    return _has_client_methods(cls) and package_of(cls) != "contextlib" and is_library(package_of(cls), packages)


def _has_client_methods(cls: type) -> bool:
    return any(hasattr(cls, name) for name in _CLIENT_METHODS)


def is_client_object(value: object) -> bool:
    cls = type(value)
    return cls not in (io.StringIO, io.BytesIO) and any(hasattr(cls, method) for method in (*_CLIENT_METHODS, "close"))


def is_resource(value: object) -> bool:
    """Returns whether the value is code or a client, which has no state of the task."""
    return callable(value) or is_client_object(value) or package_of(type(value)) in ("quorate", "agents")


def is_library_value(value: object) -> bool:
    """Returns whether a value that is not data may have state of the task, as a DataFrame does."""
    return not (issubclass(type(value), (enum.Enum, *SCALARS, *TEXT_TYPES)) or is_resource(value))


def members_of(value: Any) -> Any:
    """Returns a shallow copy: a list, a set, or a dict of items or attributes."""
    if isinstance(value, CONTAINERS):
        return dict(value) if isinstance(value, dict) else set(value) if isinstance(value, SETS) else list(value)
    members = dict(getattr(value, "__dict__", ()))
    for name in _slots(value.__class__):
        with suppress(AttributeError, ValueError):  # it is empty
            members[name] = getattr(value, name)
    return members


@functools.lru_cache(maxsize=1024)
def _slots(cls: Any) -> list[str]:
    if cls is types.CellType:
        return ["cell_contents"]
    members = (item for base in cls.__mro__ for item in vars(base).items())
    return [name for name, member in members if isinstance(member, types.MemberDescriptorType) and name != "__dict__"]
