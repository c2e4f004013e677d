"""Detects that the items of a loop have moved, after a deploy has changed every fingerprint by editing a prompt.

A step saves the word sum of each argument: the sum of the hashes of its words. An item that is an argument keeps its
sum. If the item is inside the prompt, the edit adds the same amount to every call, so the gap between two items stays.

The sums are the last entry of the step's scope, which older SDKs ignore. They could not match a longer fingerprint.
"""

import hashlib
import zlib
from collections import Counter
from collections.abc import Iterable

MAX_ARGUMENTS = 8  # later ones are ignored
MAX_SPLIT_BYTES = 16 << 10  # a longer argument counts as one word, which is faster
_TAG = "sums:"
_MODULUS = 1 << 48
_SEPARATORS = bytes(byte if chr(byte).isalnum() else ord(" ") for byte in range(256))

Sums = tuple[int, ...]


def encode_sums(arguments: Iterable[str]) -> str:
    """Returns the scope entry for the JSON texts of a call's arguments."""
    return _TAG + ".".join(f"{_word_sum(text.encode()) % _MODULUS:x}" for text in arguments)


def _word_sum(text: bytes) -> int:
    if len(text) > MAX_SPLIT_BYTES:
        return int.from_bytes(hashlib.sha256(text).digest())
    words = text.replace(b"\\n", b" ").translate(_SEPARATORS).split()
    return sum(crc * crc for crc in map(zlib.crc32, words))  # squares fill all bits of the sum


def decode_sums(scope: str) -> Sums:
    try:
        return tuple(int(part, 16) for part in scope.partition(_TAG)[2].split("."))
    except ValueError:  # the step has none
        return ()


class MoveDetector:
    """Compares the calls of one name with the steps that other code has saved."""

    def __init__(self, saved: dict[str, Sums]) -> None:
        self._saved = saved
        self._names = {sums: name for name, sums in saved.items()}
        self._uses = Counter(part for sums in saved.values() for part in set(sums))
        self.first = ""  # the first step without an exact match, from which a retry must start
        self._lost: set[int] = set()  # the sums and gaps of a step that its call lacked
        self._gained: set[int] = set()  # those of a call that its step lacked
        self._previous: tuple[Sums, Sums] = (), ()  # the last call and its step

    def detects_move(self, name: str, call: Sums) -> bool:
        """Notes that a call without an exact match takes name. Returns whether a step went to the wrong call."""
        if name in self._saved and not self.first:
            self.first = name
        step = self._saved.get(name, ())
        if self._fits_another_step(call, step):
            return True
        lost = {part for part in step if part not in call and self._uses[part] == 1}
        gained = set(call).difference(step)
        call_gap = _gap(self._previous[0], call)
        step_gap = _gap(self._previous[1], step)
        self._previous = call, step
        if call_gap != step_gap:
            lost |= {step_gap, -step_gap % _MODULUS}
            gained.add(call_gap)
        self._lost |= lost - {0}
        self._gained |= gained
        return any(part in self._lost and part in self._gained for part in lost | gained)

    def _fits_another_step(self, call: Sums, step: Sums) -> bool:
        """Returns whether the call has the only argument in which another step differs from this one."""
        variants = ((*step[:i], part, *step[i + 1 :]) for i, part in enumerate(call))
        return len(call) == len(step) and any(sums in self._names and sums not in (step, call) for sums in variants)


def _gap(first: Sums, second: Sums) -> int:
    return (sum(second) - sum(first)) % _MODULUS if first and second else 0
