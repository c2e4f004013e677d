"""Names the steps of agent runs, so that concurrent runs need no names of their own.

All runs of a function share the names model, model~2 and so on. Each step's fingerprint ends with its run's tag, and a
replayed run takes the saved steps with that tag in their order. A run finds its saved tag by the first of these that fits:

- its agent, context and user messages, and the number of equal runs before it;
- its user messages and that number, because a deploy may edit the agent;
- its position among the runs, because a deploy may edit the prompt.

Steps without a tag are from an SDK that allowed no concurrent runs, and are matched like any other step.
"""

import asyncio
import functools
import weakref
from collections import Counter, deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

from ..._core.blocking import drive, on_thread
from ..._core.config import log
from ..._core.frames import promise
from ..._errors import Cancelled, ReleaseError, RestartError
from ..._steps import identity as _identity
from ..._steps.history import DiffersError, Names
from ..._steps.identity import Identity
from ..._steps.steps import Steps

CLAIM_SECONDS = 1.0  # for a slower branch to claim its saved run, before another run takes that by position
TEST_CLAIM_SECONDS = 0.25


class Unsaved(RestartError):
    """Leaves a step without an outcome, so that a replay enters it again."""

    def __init__(self, outcome: Any) -> None:
        super().__init__("the step is not saved")
        self.outcome = outcome


class _Tag(NamedTuple):
    group: str
    position: str
    messages: str
    exact: str


def _parse(core: str) -> _Tag | None:
    parts = core.removeprefix(_identity.TAG).split("-")
    return _Tag(*parts) if len(parts) == len(_Tag._fields) else None


def is_tagged(fingerprint: str) -> bool:
    return _parse(_identity.split(fingerprint)[1]) is not None


@dataclass(slots=True)
class _Chosen(Identity):
    """Matches nothing, so the step gets exactly the name that the run has chosen."""

    text: str = ""

    def fingerprint(self) -> str:
        return self.text


class _Family:
    """The uses of one step name by all runs."""

    def __init__(self, names: Names, base: str) -> None:
        self._base = base
        self.saved: dict[_Tag | None, deque[int]] = {}
        self.reserved: set[int] = set()
        self.lowest = 1  # no lower number is unclaimed
        for number in sorted({1, *names.history.repeats.get(names.prefix + base, ())}):
            if names.history.has(name := names.prefix + self.name(number)):
                self.saved.setdefault(_parse(names._digests(name)[1]), deque()).append(number)

    def name(self, number: int) -> str:
        return self._base if number == 1 else f"{self._base}~{number}"

    def is_claimed(self, names: Names, number: int) -> bool:
        return number in self.reserved or names.prefix + self.name(number) in names._claimed


class _Scope:
    """The runs of a handler, or of one try of a step's function."""

    def __init__(self, names: Names) -> None:
        self.counts: Counter[str] = Counter()
        self.families: dict[str, _Family] = {}
        self.taken: set[_Tag] = set()
        self.saved: dict[tuple[str, str], _Tag] = {}  # by the group and each other part
        self.is_reordered = False  # the messages evidently identify the runs
        self.patience: asyncio.Future[None] | None = None
        history = names.history
        for name in history.below.get(names.prefix[:-1], ()) if names.prefix else history.known:
            step = history.known[name]
            for fingerprint in step.get("fingerprint", ""), *step.get("scope", "").split():
                if tag := _parse(_identity.split(fingerprint)[1]):
                    self.saved |= {(tag.group, part): tag for part in tag[1:]}

    def count(self, *key: object) -> str:
        digest = _identity.of_value(key)
        self.counts[digest] += 1
        return _identity.of_value([digest, self.counts[digest]])[-10:]

    def untaken(self, group: str, part: str) -> _Tag | None:
        tag = self.saved.get((group, part))
        return None if tag in self.taken else tag


_scopes: weakref.WeakKeyDictionary[Names, _Scope] = weakref.WeakKeyDictionary()


class RunSteps:
    """The steps of one run. The lock of the StepStore guards the state that runs share.

    The run of a guardrail's own Runner.run has steps named guardrail/NAME. It repeats its calls if its messages differ.
    """

    def __init__(self, steps: Steps, messages: object, details: object, in_guardrail: bool) -> None:
        self.core = steps
        self.attempt = steps._attempt
        self._store = steps._store
        self._names = names = steps.operations.current_names()
        self._prefix = "guardrail/" if in_guardrail else ""
        self._is_alone = steps._runner.in_handler()
        self._last: dict[str, int] = {}  # by name: the number of its latest step
        self._is_matched = False
        group = f"{self._prefix[:1]}{len(names.enclosing)}"
        with self._store.lock:
            self._scope = scope = _scopes[names] = _scopes.get(names) or _Scope(names)
            scope.counts[group] += 1
            self._tag = _Tag(group, str(scope.counts[group]), scope.count(group, messages), scope.count(group, messages, details))
            if exact := scope.saved.get((group, self._tag.exact)):
                self._take(exact)
            elif similar := scope.saved.get((group, self._tag.messages)):
                scope.is_reordered |= similar.position != self._tag.position

    def _take(self, tag: _Tag) -> None:
        scope = self._scope
        if tag in scope.taken:
            error = DiffersError(f"{self._names.prefix}model", "for this run, but another run has received its outcome")
            raise self._store.differs(str(error))
        scope.is_reordered |= tag.position != self._tag.position
        scope.taken.add(tag)
        self._tag = tag
        self._is_matched = True

    def _similar(self) -> _Tag | None:
        scope = self._scope
        tag = scope.saved.get((self._tag.group, self._tag.messages))
        if tag or scope.is_reordered or self._prefix:
            return scope.untaken(self._tag.group, self._tag.messages)
        return scope.untaken(self._tag.group, self._tag.position)

    async def _match(self) -> None:
        scope = self._scope
        if self._similar() and not self._is_alone:
            if not scope.patience:
                busy = self._store.track_write(promise())  # another branch's wait must not suspend the task yet
                delay = TEST_CLAIM_SECONDS if self.attempt.cluster.in_memory else CLAIM_SECONDS
                scope.patience = asyncio.ensure_future(asyncio.sleep(delay))
                scope.patience.add_done_callback(lambda _: busy.set_result(None))
            await asyncio.shield(scope.patience)
        with self._store.lock:
            if not self._is_matched:
                self._take(self._similar() or self._tag)

    def _family(self, base: str) -> _Family:
        if base not in self._scope.families:
            self._scope.families[base] = _Family(self._names, base)
        return self._scope.families[base]

    def has_untagged(self, base: str) -> bool:
        with self._store.lock:
            return None in self._family(base).saved

    def was_abandoned(self) -> bool:
        """Returns whether this is the replay of a run that has saved no model call, as after a guardrail's tripwire."""
        with self._store.lock:
            saved = self._family(f"{self._prefix}model").saved
            has_calls = None in saved or (self._tag if self._is_matched else self._similar()) in saved
        return not has_calls and self.core.operations.is_replaying()

    def _choose(self, base: str, digest: str) -> tuple[str, Identity | str]:
        names = self._names
        if self.core.operations.current_names() is not names:  # a tool has passed the run's configuration to Runner.run
            return base, digest
        family = self._family(base)
        while family.is_claimed(names, family.lowest):
            family.lowest += 1
        if family.lowest in family.saved.get(None, ()):
            return base, digest
        if own := family.saved.get(self._tag):
            number = own.popleft()
            self._compare(names.prefix + family.name(number), digest)
        else:
            number = max(family.lowest, self._last.get(base, 1))
            while family.is_claimed(names, number) or names.history.has(names.prefix + family.name(number)):
                number += 1
        family.reserved.add(number)
        self._last[base] = number
        return family.name(number), _Chosen(text=Identity(digest, "-".join(self._tag)).fingerprint())

    def _compare(self, name: str, digest: str) -> None:
        history = self._store.history
        step = self._names._record(name)
        if self._names._fingerprint(name) == digest or history.is_from_other_code(step):
            return
        error = DiffersError(name, "for a call with other arguments")
        if history.strict:
            raise self._store.differs(str(error))
        if not step.get("mismatched"):
            log.warning("a replay uses a saved outcome: %s", error)
            history.mismatched.add(step["name"])

    async def step(
        self,
        base: str,
        function: Callable[[], Any],
        content: object,
        retry_at_once: bool = True,
        opened: Callable[[str], object] | None = None,
    ) -> Any:
        """content stands for the call's arguments. opened gets the step's full name."""
        if not self._is_matched:
            await self._match()
        with self._store.lock:
            name, identity = self._choose(self._prefix + base, _identity.of_value([content]))
        if not self._prefix:
            return await self._perform(self.core.framework_step(name, function, identity, retry_at_once, opened))
        try:
            work = functools.partial(_without_saved_error, function)
            return await self._perform(self.core.framework_step(name, work, identity, retry_at_once, opened))
        except Unsaved as unsaved:
            error = unsaved.outcome
        raise error

    async def restart(self, reason: str) -> None:
        """Runs the handler again from the top, without using an attempt."""
        await self._perform(self.core.operations.defer(ReleaseError(reason)))

    async def _perform(self, operation: Coroutine[Any, Any, Any]) -> Any:
        if not self.core.is_blocking:
            return await operation
        with suppress(Cancelled):
            return await asyncio.wrap_future(on_thread(lambda: drive(operation)))
        raise asyncio.CancelledError


async def _without_saved_error(function: Callable[[], Any]) -> Any:
    """A guardrail that calls Runner.run expects the framework's own errors."""
    try:
        return await function()
    except Exception as error:
        raise Unsaved(error) from None
