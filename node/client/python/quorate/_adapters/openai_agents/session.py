"""Reads and writes a session of the OpenAI Agents SDK in steps."""

import functools
from typing import Any

from agents import SQLiteSession

from ..._introspection.agents_members import AGENTS
from ..._introspection.objects import package_of
from ..._steps import identity as _identity
from .steps import RunSteps


class DurableSession:
    def __init__(self, steps: RunSteps, inner: Any) -> None:
        self._steps = steps
        self._inner = inner
        if type(inner) is SQLiteSession:
            AGENTS.member(inner, "_is_memory_db")

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # the framework treats some classes of sessions specially
        return type(self._inner)

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._inner, name)
        if name not in ("get_items", "pop_item", "clear_session", "run_compaction"):
            return member
        return lambda *args, **options: self._steps.step(f"session/{name}", functools.partial(member, *args, **options), None)

    async def add_items(self, items: list[Any]) -> None:
        """Adds the items once, even after a crash. A replay adds them again to a session that was only in memory."""
        is_new = has_run = False

        async def digest() -> str:
            return _identity.of_value(await self._inner.get_items())

        async def read() -> str:
            nonlocal is_new
            is_new = True
            return await digest()

        async def add() -> None:
            nonlocal has_run
            may_be_stored = has_run or not is_new
            has_run = True
            stored = await self._inner.get_items() if may_be_stored else []
            if _identity.of_value(stored) == before or not all(item in stored for item in items):
                await self._inner.add_items(items)

        before = await self._steps.step("session/digest", read, None)
        await self._steps.step("session/add_items", add, None)
        is_persistent = package_of(type(self._inner)) == "agents" and not getattr(self._inner, "_is_memory_db", False)
        if not (has_run or is_persistent) and await digest() == before:
            await self._inner.add_items(items)
