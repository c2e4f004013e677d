"""Matches the calls of a run to the steps that earlier runs have saved.

The names `poll~2` and `read/0` are positions, and a replay may make its calls in another order. A call therefore takes
the saved step with its own identity, and falls back to its position only if there is none. Each name is claimed at most
once. An unfinished step has no record, so its identity is read from the scope of the steps inside it.

The lock of the StepStore guards everything here.
"""

import itertools
from collections import Counter, defaultdict, deque
from collections.abc import Hashable, Iterator
from typing import Any

from ._config import log
from ._identity import TAG, words
from ._lineage import Point

MAX_SCOPE_BYTES = 256

Json = dict[str, Any]


class DiffersError(Exception):
    """A saved step belongs to another call."""

    def __init__(self, name: str, difference: str) -> None:
        super().__init__(
            f"step_differs: step {name!r} was saved {difference}; compute varying values in a step, "
            "pass identity= if the difference is harmless, or use another name"
        )


def _paths(name: str) -> Iterator[str]:
    """Yields a/b/c, a/b and a."""
    while name:
        yield name
        name = name.rpartition("/")[0]


def question_identity(question: Json) -> Hashable:
    return str(question.get("text", "")), str(question.get("to", ""))


class History:
    """The saved steps, and the findings about them that the cluster has yet to acknowledge."""

    def __init__(self, strict: bool) -> None:
        self.strict = strict
        self.known: dict[str, Json] = {}
        self.below: dict[str, list[str]] = {}  # the steps whose names start with the key and a slash
        self.repeats: dict[str, set[int]] = {}  # n for each saved KEY~n
        self.fingerprints: set[str] = set()  # of all saved calls, including unfinished ones
        self.mismatched: set[str] = set()
        self.unreached: set[str] = set()
        self.reached: set[str] = set()
        self._expected: set[str] = set()  # children that this run may still reach
        self.last: list[str] = []  # the last step of the earlier runs and the finished ones around it, until the run reaches one

    def find_last(self, steps: list[Json]) -> None:
        if reached := [step for step in steps if not step.get("unreached")]:
            last = max(reached, key=lambda step: (step.get("opened_at", "").rstrip("Z"), step["seq"]))
            self.last = [path for path in _paths(last["name"]) if path in self.known]

    def add(self, step: Json) -> None:
        name = step["name"]
        self.fingerprints.update((step.get("fingerprint", ""), *step.get("scope", "").split()))
        for path in () if name in self.known else _paths(name):
            if path != name:
                self.below.setdefault(path, []).append(name)
            base, _, number = path.rpartition("~")
            if base and number.isdecimal():
                self.repeats.setdefault(base, set()).add(int(number))
        if step["seq"] >= self.known.get(name, step)["seq"]:
            self.known[name] = step

    def has(self, name: str) -> bool:
        return name in self.known or name in self.below

    def expect(self, names: list[str]) -> None:
        self._expected.update(n for n in names if self.known[n]["kind"] == "child" and not self.known[n].get("unreached"))

    def reach(self, *names: str) -> None:
        self._expected.difference_update(names)

    def pass_by(self, *names: str) -> None:
        """Notes steps that the run has passed without requesting them, as inside a finished step."""
        self.reach(*names)
        self.reached.update(name for name in names if self.known.get(name, {}).get("unreached"))

    def mark_unreached(self) -> list[str]:
        """Returns the children whose effects a new child may take over. A later call of one sends its request again."""
        for name in self._expected:
            self.known[name] = self.known[name] | {"unreached": True, "fingerprint": ""}
        self.unreached |= self._expected
        self._expected.clear()
        return sorted(self.unreached)


class _Family:
    """The uses of one name."""

    def __init__(self, base: str) -> None:
        self.base = base
        self.saved: dict[Hashable, deque[str]] = defaultdict(deque)  # by identity, lowest first
        self.given_away: dict[str, str] = {}  # steps that went to a call with other arguments, by fingerprint
        self.recipients: dict[str, set[str]] = {}  # the words in the arguments of those calls, by step
        self.rotates = False  # an argument has returned to an earlier value, as a host of a pool does
        self.reordered = False  # a call has matched out of position, so arguments evidently identify the calls
        self.marked: set[str] = set()  # mismatched in earlier runs, so their arguments vary
        self.unclaimed = self.unused = 1  # no lower number is

    def name(self, number: int) -> str:
        return self.base if number == 1 else f"{self.base}~{number}"


class Names:
    """Gives each operation of a handler, or of one try of a step's function, a name of its own.

    A replay skips the function of a finished step. The operations inside it therefore have their own prefix and
    counters, or later operations would get their results.
    """

    def __init__(self, history: History, prefix: str = "", enclosing: tuple[str, ...] = ()) -> None:
        self.history, self.prefix = history, prefix
        self.enclosing = enclosing  # the fingerprints of the enclosing calls
        self.active: set[str] = set()  # names, as the handler wrote them, of the operations in progress
        self.last_use: dict[str, Point] = {}  # by the same names
        self.signals: Counter[str] = Counter()
        self._families: dict[str, _Family] = {}
        self._claimed: set[str] = set()
        saved = history.below.get(prefix[:-1], []) if prefix else list(history.known)
        history.expect(saved)
        steps = [history.known[name] for name in saved if not history.known[name].get("unread")]
        self._ahead = deque(sorted(steps, key=lambda step: (step["state"] == "open", step["seq"])))
        if not prefix:
            history.find_last(steps)
        self.opaque: dict[tuple[str, str], list[Any]] = {}  # see _identity.opaque_parts; by name and fingerprint

    def scope(self) -> str:
        if not any(self.enclosing):
            return ""
        text = "".join(f"{fingerprint or '-'} " for fingerprint in self.enclosing)
        return text[: MAX_SCOPE_BYTES + 1].rpartition(" ")[0]

    def next_saved(self, skip_before: int = 0) -> Json | None:
        """Returns the earliest step of earlier runs that this run has not requested. Open steps come last."""
        while self._ahead:
            step = self._ahead[0]
            if step["seq"] >= skip_before and self._claimed.isdisjoint(_paths(step["name"])):
                return step
            self._ahead.popleft()
        return None

    def claim_signal(self, name: str) -> str:
        self.signals[name] += 1
        return self._take(f"{self.prefix}{name}#{self.signals[name]}")

    def claim(self, written: str, kind: str, identity: Hashable, in_race: bool, arguments: object = None) -> str:
        """Returns the full name of a call's step. arguments is None for an explicit identity. Raises DiffersError."""
        family = self._family(written)
        while family.name(family.unclaimed) in self._claimed:
            family.unclaimed += 1
        lowest = family.name(family.unclaimed)
        # A step of an older or another SDK, or a loser that was never saved, must not yield to a later identical call.
        if not identity or (self._is_anonymous(lowest, kind) if self.history.has(lowest) else in_race):
            return self._take(lowest)
        if kind == "value" and arguments is not None and self._rotates(family, str(identity), arguments):
            return self._take(lowest)
        if kind == "value" and lowest in family.marked:
            return self._take(lowest)
        if exact := self._match(family.saved, identity):
            family.reordered |= exact != lowest
            return exact
        if kind == "value":
            self._check_swap(family, str(identity))
        if family.reordered and kind in ("value", "question"):
            while (name := family.name(family.unused)) in self._claimed or self.history.has(name):
                family.unused += 1
            if self.history.has(lowest):
                log.warning("step %r runs as a new step, although no call has matched the saved step %r", name, lowest)
            return self._take(name)
        if kind == "value":
            self._give_away(family, lowest)
            if self.history.has(lowest):
                family.recipients[lowest] = words(arguments)
        return self._take(lowest)

    def claim_items(self, written: str, base: str, kind: str, fingerprints: list[str]) -> list[str]:
        """Returns a name for each item of the map named base. kind is value, child or effect."""
        saved = {name: fingerprint for name, fingerprint in self._items(base).items() if name not in self._claimed}
        own = [self._unclaimed(f"{base}/{i}") for i in range(len(fingerprints))]
        names = [""] * len(own)
        by_fingerprint: dict[Hashable, deque[str]] = defaultdict(deque)
        for name, fingerprint in saved.items():
            by_fingerprint[fingerprint].append(name)
        for i, name in enumerate(own):
            found = self._fingerprint(name)
            unknown = kind == "value" and not (fingerprints[i] and found.startswith(TAG))
            if self.history.has(name) and (unknown or found == fingerprints[i]):
                names[i] = self._take(name)
        names = [name or self._match(by_fingerprint, f) for name, f in zip(names, fingerprints, strict=True)]
        matched = any(f and saved.get(name) == f for name, f in zip(names, fingerprints, strict=True))
        if kind == "value":  # items that keep their positions do not show that the others are new
            matched = any(name and name != position for name, position in zip(names, own, strict=True))
            if matched and not all(names) and not self._claimed.issuperset(saved):
                log.warning("map %r runs new items, although some of its saved items are unmatched", base)
        are_new = self._claimed.issuperset(saved) or (matched and kind != "effect")
        candidates = itertools.chain(own, (f"{base}/{i}" for i in itertools.count(len(own))))
        free = (name for name in candidates if name not in self._claimed and not (are_new and name in saved))
        for i, fingerprint in enumerate(fingerprints):
            if not names[i]:
                names[i] = self._take(next(free))
                if kind == "value":
                    self._check_swap(self._family(written), fingerprint)
                    self._give_away(self._family(written), names[i])
        return names

    def _is_anonymous(self, name: str, kind: str) -> bool:
        if kind == "map":  # the fingerprints of children have no tag
            return any(f in ("", "-") or (":" in f and not f.startswith(TAG)) for f in self._items(name).values())
        return kind == "value" and not self._fingerprint(name).startswith(TAG)

    def _take(self, name: str) -> str:
        self._claimed.add(name)
        if name in self.history.last:
            self.history.last = []
        return name

    def _unclaimed(self, base: str) -> str:
        name, number = base, 1
        while name in self._claimed:
            number += 1
            name = f"{base}~{number}"
        return name

    def _match(self, saved: dict[Hashable, deque[str]], identity: Hashable) -> str:
        while identity and (names := saved.get(identity)):
            if (name := names.popleft()) not in self._claimed:
                return self._take(name)
        return ""

    def _family(self, written: str) -> _Family:
        if written not in self._families:
            family = self._families[written] = _Family(self.prefix + written)
            numbers = sorted({1, *self.history.repeats.get(family.base, ())})
            for name in filter(self.history.has, map(family.name, numbers)):
                family.saved[self._fingerprint(name)].append(name)
                if not self.history.strict:
                    family.marked.update(n for n in (name, *self._items(name)) if self._record(n).get("mismatched"))
                if name not in self.history.known:  # a map is identified by its items
                    family.saved[frozenset(self._items(name).values())].append(name)
                elif question := self.history.known[name].get("question"):
                    family.saved[question_identity(question)].append(name)
        return self._families[written]

    def _items(self, base: str) -> dict[str, str]:
        """Returns the fingerprints of a map's saved items by name, lowest first."""
        indexes = {name[len(base) + 1 :].partition("/")[0] for name in self.history.below.get(base, ())}
        return {f"{base}/{i}": self._fingerprint(f"{base}/{i}") for i in sorted(filter(str.isdecimal, indexes), key=int)}

    def _record(self, name: str) -> Json:
        """Returns the step, or the first step inside it if it is unfinished."""
        known = self.history.known
        return known.get(name) or known.get(self.history.below.get(name, [""])[0], {})

    def _fingerprint(self, name: str) -> str:
        step = self._record(name)
        if step.get("name") == name:
            return str(step.get("fingerprint", ""))
        return next(iter(step.get("scope", "").split()[len(self.enclosing) :]), "")

    def _rotates(self, family: _Family, fingerprint: str, arguments: object) -> bool:
        """Returns whether the calls match by position, because their arguments evidently vary between runs.

        If an earlier call has received this call's outcome, either the calls were reordered or an argument rotates. The
        outcome shows a reordering if it repeats an argument that only this call has, or if it is empty, which means that
        the earlier call's side effect was skipped.
        """
        if not family.rotates and (name := family.given_away.get(fingerprint)):
            step = self.history.known.get(name, {})
            outcome = step.get("error", "").partition("\n")[0] or step.get("value")
            own = words(arguments) - family.recipients.get(name, set())
            family.rotates = outcome is not None and own.isdisjoint(words(outcome))
            if family.rotates:
                log.warning("the calls of step %r match by position; if their order varies, sort them or use t.map", name)
        return family.rotates or bool(family.marked)

    def _check_swap(self, family: _Family, fingerprint: str) -> None:
        if not family.marked and (name := family.given_away.get(fingerprint)):
            raise DiffersError(name, "for this call, but an earlier call with other arguments has received its outcome")

    def _give_away(self, family: _Family, name: str) -> None:
        if not (fingerprint := self._fingerprint(name)).startswith(TAG):
            return
        error = DiffersError(name, "for a call with other arguments or captured variables")
        if self.history.strict:
            raise error
        family.given_away[fingerprint] = name
        if not (step := self._record(name)).get("mismatched"):
            log.warning("a replay uses a saved outcome that strict mode would reject: %s", error)
            self.history.mismatched.add(step["name"])
