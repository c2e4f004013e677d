"""Gives each step a checkpoint of its own, inside the single checkpoint that the cluster stores for a task.

An owner is a step's full name, or "" for the handler. A single state is stored unchanged, because other programs read it,
and the record !checkpoint=VERSION:EPOCH:OWNER names its owner from that version on. Several are stored under SEVERAL.
"""

from collections.abc import Callable
from typing import Any

from . import _codec
from ._requests import MAX_RECORD_BYTES, Requests

MAX_CHECKPOINT_BYTES = 256 << 10
SEVERAL = "!checkpoints"
OWNER = "!checkpoint"

States = list[tuple[str, Any]]  # with their owners, oldest first


def _encloses(outer: str, inner: str) -> bool:
    return not outer or f"{inner}/".startswith(f"{outer}/")


class Checkpoints:
    """Any thread may read. Saves happen one at a time."""

    def __init__(self, lease: dict[str, Any], requests: Requests) -> None:
        saved = lease.get("checkpoint") or {}
        self.version: int = saved.get("version", 0)
        self._epoch = lease["epoch"]
        self._is_keyed = bool((lease.get("kept_steps") or {}).get("key"))  # its retry takes any record for a submission
        self._requests = requests
        self._recorded = (0, "")  # the version and the owner in the last record
        owner = ""
        for record in requests.values(OWNER):
            version, _, name = record.split(":", 2)
            self._recorded = int(version), name
            if int(version) <= self.version:
                owner = name
        state = saved.get("state")
        if isinstance(state, dict) and state.keys() == {SEVERAL}:
            self.replace([(name, value) for name, value in state[SEVERAL]])
        else:
            self.replace([] if state is None else [(owner, state)])

    def replace(self, states: States) -> None:
        self.states = states
        self._requests.note_checkpoint(states[-1][1] if states else None)

    def read(self, reader: str) -> Any:
        """Returns the latest state of the reader, of a step inside it, or of the code around it."""
        related = (state for owner, state in reversed(self.states) if _encloses(owner, reader) or _encloses(reader, owner))
        return next(related, None)

    def with_state(self, owner: str, state: Any, is_done: Callable[[str], bool]) -> States:
        others = [(name, value) for name, value in self.states if not (_encloses(owner, name) or is_done(name))]
        return [*others, (owner, state)]

    def next_version(self, states: States) -> tuple[Any, str]:
        """Returns the value to store, and a record that must be saved before it, or ""."""
        self.version += 1  # explicit, so that a delayed duplicate cannot replace a newer checkpoint
        while len(states) > 1 and len(_codec.dump({SEVERAL: states})) > MAX_CHECKPOINT_BYTES:
            states = states[1:]  # that step starts again if it is interrupted
        owner, state = states[-1]
        record = f"{OWNER}={self.version}:{self._epoch}:{owner}"
        if len(states) > 1 or len(record.encode()) > MAX_RECORD_BYTES:
            return {SEVERAL: states}, ""
        if self._recorded[0] <= self.version and self._recorded[1] == owner:
            return state, ""
        if self._is_keyed:
            return {SEVERAL: states}, ""
        self._recorded = self.version, owner
        return state, record
