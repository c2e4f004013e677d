"""Matches the calls of a run to the steps that earlier runs have saved.

The names `poll~2` and `read/0` are positions, and a replay may make its calls in another order. A call therefore takes
the saved step with its own identity, and falls back to its position only if there is none. Each name is claimed at most
once. An unfinished step has no record, so its identity is read from the scope of the steps inside it.

Arguments are compared only with the steps that this code has saved. Under any code, a call must not find that an
earlier call has received its outcome.

The lock of the StepStore guards everything here.
"""

import itertools
from collections import Counter, defaultdict, deque
from collections.abc import Hashable, Iterator, Sequence
from typing import Any

from .._core.config import log
from .._introspection.lineage import Point
from .identity import TAG, Identity, split
from .moves import MoveDetector, decode_sums

MAX_SCOPE_BYTES = 256
BACKOFF = "/!try"  # between the name of a step and the number of its failed try
CALLBACK = "!callback"  # the step that has the URL of the callback around it
UNDO = "!undo"  # after the name of the step that is undone
PUBLISH = "!publish:"  # before the published names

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


def scope_of(enclosing: tuple[str, ...]) -> str:
    if not any(enclosing):
        return ""
    text = "".join(f"{fingerprint or '-'} " for fingerprint in enclosing)
    return text[: MAX_SCOPE_BYTES + 1].rpartition(" ")[0]


class History:
    """The saved steps, and the findings about them that the cluster has yet to acknowledge."""

    def __init__(self, strict: bool) -> None:
        self.strict = strict
        self.known: dict[str, Json] = {}
        self.below: dict[str, list[str]] = {}  # the steps whose names start with the key and a slash
        self.repeats: dict[str, set[int]] = {}  # n for each saved KEY~n
        self.tries: dict[str, int] = {}  # the number of each step's last saved backoff
        self.last_success = 0  # the sequence number of the latest result of a function or a child
        self.code_since = 0  # other code has saved the steps up to this sequence number
        self.mismatched: set[str] = set()
        self.unreached: set[str] = set()
        self.reached: set[str] = set()
        self._expected: set[str] = set()  # children that this run may still reach
        self.last: list[str] = []  # the last step of the earlier runs and the finished ones around it, until the run reaches one

    def find_last(self, steps: list[Json]) -> None:
        if reached := [step for step in steps if not step.get("unreached") and BACKOFF not in step["name"]]:
            last = max(reached, key=lambda step: (step.get("opened_at", "").rstrip("Z"), step["seq"]))
            self.last = [path for path in _paths(last["name"]) if path in self.known]

    def add(self, step: Json) -> None:
        name = step["name"]
        for path in () if name in self.known else _paths(name):
            if path != name:
                self.below.setdefault(path, []).append(name)
            base, _, number = path.rpartition("~")
            if base and number.isdecimal():
                self.repeats.setdefault(base, set()).add(int(number))
        owner, _, number = name.rpartition(BACKOFF)
        if owner and number.isdecimal():
            self.tries[owner] = max(self.tries.get(owner, 0), int(number))
        if step["state"] == "done" and step["kind"] in ("value", "file", "child") and PUBLISH not in name:
            self.last_success = max(self.last_success, step["seq"])
        if step["seq"] >= self.known.get(name, step)["seq"]:
            self.known[name] = step

    def is_from_other_code(self, step: Json) -> bool:
        """A wait gets a new number when it finishes, so after a deploy its number proves nothing."""
        return self.code_since > 0 and (step["seq"] <= self.code_since or step["kind"] not in ("value", "undo"))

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
        self.cores: dict[Hashable, deque[str]] = defaultdict(deque)  # the same by Identity.core
        self.given_away: dict[Hashable, str] = {}  # steps that went to another call, by their own identity
        self.received: dict[Hashable, list[str]] = defaultdict(list)  # the same steps, by the identity of that call
        self.reordered = False  # a call has matched out of position, so arguments evidently identify the calls
        self.marked: set[str] = set()  # mismatched in earlier runs, so they match by position
        self.moves: MoveDetector | None = None  # set by the first call that needs it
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
        unclaimed = prefix[:-1] + BACKOFF, prefix + CALLBACK  # by any call of the function
        steps = [step for step in steps if not step["name"].startswith(unclaimed)]
        self._ahead = deque(sorted(steps, key=lambda step: (step["state"] == "open", step["seq"])))
        if not prefix:
            history.find_last(steps)
        self.opaque: dict[tuple[str, str], list[Any]] = {}  # see identity.opaque_parts; by name and fingerprint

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

    def claim(self, written: str, kind: str, identity: Identity | str, in_race: bool) -> str:
        """Returns the full name of a call's step. Raises DiffersError."""
        call = _as_identity(identity)
        family = self._family(written)
        while family.name(family.unclaimed) in self._claimed:
            family.unclaimed += 1
        lowest = family.name(family.unclaimed)
        # A step of an older or another SDK, or a loser that was never saved, must not yield to a later identical call.
        if not call.exact or (self._is_anonymous(lowest, kind) if self.history.has(lowest) else in_race):
            self._keep_positions(family, call)
            return self._take(lowest)
        if not family.saved:  # no earlier run has used the name
            return self._take(lowest)
        name = ""
        if lowest in family.marked and not (self.history.strict and call.is_explicit):
            name = self._take(lowest)
            if name in family.saved.get(call.exact, ()) or name in family.saved.get(call.former, ()):
                return name
        elif exact := self._match(family.saved, call.exact) or self._match(family.saved, call.former):
            family.reordered |= exact != lowest
            return exact
        name = name or self._substitute(family, kind, call, lowest)
        self._assign(family, kind, name, call)
        return name

    def _substitute(self, family: _Family, kind: str, call: Identity, lowest: str) -> str:
        """Takes a name for a call that matches no saved step exactly."""
        is_told_apart = family.reordered and call.former and not call.has_api_key  # by its captured variables
        if kind == "value" and not is_told_apart and (similar := self._match(family.cores, call.core)):
            return similar
        if not (family.reordered and kind in ("value", "question")):
            return self._take(lowest)
        while (name := family.name(family.unused)) in self._claimed or self.history.has(name):
            family.unused += 1
        if self.history.has(lowest):
            log.warning("step %r runs as a new step, although no call has matched the saved step %r", name, lowest)
        return self._take(name)

    def claim_map(self, written: str, items: Sequence[Identity], in_race: bool) -> str:
        """A map is identified by its items."""
        exact = frozenset(item.exact for item in items if item.exact)
        former = frozenset(item.former for item in items if item.former)
        return self.claim(
            written, "map", Identity(former if former and self._family(written).saved.get(former) else exact), in_race
        )

    def claim_items(self, written: str, base: str, kind: str, identities: Sequence[Identity | str]) -> list[str]:
        """Returns a name for each item of the map named base. kind is value, child or effect."""
        items = [_as_identity(identity) for identity in identities]
        saved = {name: fingerprint for name, fingerprint in self._items(base).items() if name not in self._claimed}
        own = [self._unclaimed(f"{base}/{i}") for i in range(len(items))]
        names = [""] * len(own)
        by_exact: dict[Hashable, deque[str]] = defaultdict(deque)
        by_core: dict[Hashable, deque[str]] = defaultdict(deque)
        for name, fingerprint in saved.items():
            by_exact[fingerprint].append(name)
            by_core[self._digests(name)[1]].append(name)
        for i, name in enumerate(own):
            found = self._fingerprint(name)
            unknown = kind == "value" and not (items[i].exact and found.startswith(TAG))
            if self.history.has(name) and (unknown or items[i].matches(found)):
                names[i] = self._take(name)
        for i, item in enumerate(items):
            names[i] = names[i] or self._match(by_exact, item.exact) or self._match(by_exact, item.former)
        inexact = [i for i, name in enumerate(names) if not name]
        for i in inexact:
            names[i] = self._match(by_core, items[i].core)
        matched = any(item.matches(saved.get(name)) for name, item in zip(names, items, strict=True))
        if kind == "value":  # items that keep their positions do not show that the others are new
            matched = any(name and name != position for name, position in zip(names, own, strict=True))
            if matched and not all(names) and not self._claimed.issuperset(saved):
                log.warning("map %r runs new items, although some of its saved items are unmatched", base)
        are_new = self._claimed.issuperset(saved) or (matched and kind != "effect")
        candidates = itertools.chain(own, (f"{base}/{i}" for i in itertools.count(len(own))))
        free = (name for name in candidates if name not in self._claimed and not (are_new and name in saved))
        for i in inexact:
            names[i] = names[i] or self._take(next(free))
            self._assign(self._family(written), kind, names[i], items[i])
        return names

    def note_accepted(self, written: str, name: str, saved: Hashable, call: Hashable) -> None:
        """Notes that the cluster has given a saved child or question to a call with another identity."""
        family = self._family(written)
        family.received[call].append(name)
        if saved:
            family.given_away[saved] = name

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
                family.cores[self._digests(name)[1]].append(name)
                if any(self._record(n).get("mismatched") for n in (name, *self._items(name))):
                    family.marked.add(name)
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
        return self._digests(name)[0]

    def _digests(self, name: str) -> tuple[str, str]:
        step = self._record(name)
        if step.get("name") == name:
            return split(step.get("fingerprint", ""))
        return split(next(iter(step.get("scope", "").split()[len(self.enclosing) :]), ""))

    def _assign(self, family: _Family, kind: str, name: str, call: Identity) -> None:
        """Checks a call that has taken a new name, or a step that it does not match exactly."""
        for digest in call.exact, call.former, call.core:
            if given := family.given_away.get(digest):
                raise DiffersError(given, "for this call, but an earlier call with other arguments has received its outcome")
        if call.word_sums and self.history.code_since:
            self._check_moves(family, name, call)
        if not self.history.has(name):
            self._keep_positions(family, call)
        elif kind == "value" and self._fingerprint(name).startswith(TAG):
            self._give_away(family, name, call)

    def _check_moves(self, family: _Family, name: str, call: Identity) -> None:
        if family.moves is None:
            members = map(family.name, {1, *self.history.repeats.get(family.base, ())})
            steps = filter(self.history.is_from_other_code, filter(None, map(self.history.known.get, members)))
            family.moves = MoveDetector({step["name"]: decode_sums(step.get("scope", "")) for step in steps})
        if family.moves.detects_move(name, decode_sums(call.word_sums)):
            raise DiffersError(family.moves.first, "in a loop whose arguments and order have both changed")

    def _keep_positions(self, family: _Family, call: Identity) -> None:
        """Marks the steps that equal calls have received, or in a replay the first of them would take this call's step."""
        self.history.mismatched.update(self._record(name)["name"] for name in family.received.pop(call.core or call.exact, ()))

    def _give_away(self, family: _Family, name: str, call: Identity) -> None:
        step = self._record(name)
        exact, core = self._digests(name)
        same_core = bool(core) and core == call.core
        same_code = not self.history.is_from_other_code(step)
        # In a fingerprint without a separate core, a captured variable may be the only difference.
        is_comparable = call.core and core and not (call.former and core == exact)
        must_match = self.history.strict and (same_code or call.is_explicit)
        if must_match and is_comparable and not same_core:
            raise DiffersError(name, "for another identity or item" if call.is_explicit else "for a call with other arguments")
        family.received[call.core or call.exact].append(name)
        if same_core and exact == core:  # the call has only gained a field or a variable
            return
        family.given_away[core if core and not same_core else exact] = name
        is_unexpected = (same_code and not call.has_api_key) if same_core else (same_code or call.is_explicit)
        if is_unexpected and not step.get("mismatched"):
            log.warning("a replay uses a saved outcome: %s", DiffersError(name, "with other arguments or captured variables"))
            self.history.mismatched.add(step["name"])


def _as_identity(identity: Identity | str) -> Identity:
    return Identity(identity, identity) if isinstance(identity, str) else identity
