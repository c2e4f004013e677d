"""Checks the private members of a framework that an adapter uses, so that an update which removes one fails clearly."""

import functools
import importlib
from dataclasses import dataclass
from typing import Any

from .._core.config import log


class MissingMemberError(RuntimeError):
    """The installed version of a framework lacks a member that the adapter needs."""


@dataclass(frozen=True)
class Framework:
    distribution: str  # the name that pip installs
    tested: tuple[str, ...]  # prefixes of versions, such as "0.10"

    def member(self, owner: object, name: str) -> Any:
        """Returns an attribute of a module, a class or an object. Raises MissingMemberError if it is missing."""
        try:
            return getattr(owner, name)
        except AttributeError:
            owner_name = getattr(owner, "__name__", type(owner).__name__)
            raise self.missing(f"{owner_name}.{name}") from None

    def imported(self, module: str, name: str) -> Any:
        """Like member, for a module that an update may have removed too."""
        try:
            return self.member(importlib.import_module(module), name)
        except ImportError as error:
            raise self.missing(f"{module}.{name}") from error

    def missing(self, member: str) -> MissingMemberError:
        installed = _installed_version(self.distribution) or "(unknown version)"
        return MissingMemberError(f"{self.distribution} {installed} has no {member}, which Quorate needs; {self._remedy()}")

    def warn_if_untested(self) -> None:
        """Logs at most one warning in a process."""
        installed = _installed_version(self.distribution)
        if installed and not any(f"{installed}.".startswith(f"{prefix}.") for prefix in self.tested):
            _warn_once(f"Quorate is not tested with {self.distribution} {installed}; if a task fails, {self._remedy()}")

    def _remedy(self) -> str:
        versions = ", ".join(f"{prefix}.x" for prefix in self.tested)
        return f"install a tested version of {self.distribution} ({versions}), or update Quorate's SDK"


@functools.cache
def _installed_version(distribution: str) -> str | None:
    import importlib.metadata  # it is slow to load, and only the adapters need it

    try:
        return importlib.metadata.version(distribution)
    except importlib.metadata.PackageNotFoundError:
        return None


@functools.cache
def _warn_once(message: str) -> None:
    log.warning("%s", message)
