"""The checkpoints of a task and of its steps.

The cluster stores one checkpoint for a task. While steps have their own, it is {"!checkpoints": {OWNER: STATE, ...}}.
An owner is the full name of a step, or "" for the task.
"""

from typing import Any

from .._core.config import log

SEVERAL = "!checkpoints"

States = dict[str, Any]  # by owner


def decode(stored: Any) -> States:
    if isinstance(stored, dict) and stored.keys() == {SEVERAL}:
        return dict(stored[SEVERAL])
    return {} if stored is None else {"": stored}


def encode(states: States) -> Any:
    return states[""] if states.keys() == {""} else {SEVERAL: states}


class SharedUse:
    """Warns once if the steps of a capability share the task's checkpoint. It outlasts a suspension."""

    def __init__(self) -> None:
        self.saver = ""  # the step that has last called t.save
        self._has_warned = False

    def note_read(self, task_id: str, reader: str) -> None:
        saver = self.saver
        if self._has_warned or _encloses(saver, reader) or _encloses(reader, saver):
            return
        self._has_warned = True
        message = (
            "step %r of task %s shares t.checkpoint with step %r, and may skip work; "
            "use t.step_checkpoint and t.save_step_checkpoint for a step's own progress, or return a cursor from the step"
        )
        log.warning(message, reader, task_id, saver)


_uses: dict[tuple[str, str], SharedUse] = {}


def shared_use(lease: dict[str, Any]) -> SharedUse:
    return _uses.setdefault((lease["action"], lease["target"]), SharedUse())


def _encloses(outer: str, inner: str) -> bool:
    return not outer or f"{inner}/".startswith(f"{outer}/")
