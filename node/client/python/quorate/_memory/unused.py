"""Finds the results that a test has supplied in vain, so that the real work has run or would run."""

import re
from collections.abc import Iterable, Iterator

from .record import Record

FOR_FUNCTION = (
    "the result supplied for %r has replaced nothing, so that step has run its real function; "
    "results replace only children and effects, so mock the function instead"
)
UNMATCHED = (
    "the result supplied for %r has replaced nothing; "
    "name a child or an effect by its declaration, its capability or its full step name, or remove the result"
)


def without_index(step: str) -> str:
    """Returns the name of the map if the step is an item."""
    return re.sub(r"/\d+$", "", step)


def unused_results(names: Iterable[str], tasks: Iterable[Record], has_ended: bool) -> Iterator[tuple[str, str]]:
    """Yields each name that matches no task, and its warning. Until the run has ended, only a function's name counts."""
    replaceable: set[str] = set()
    functions: set[str] = set()
    for task in tasks:
        replaceable |= {task.capability, task.step, without_index(task.step)}
        for name, step in task.steps.items():
            if spec := step.get("task"):  # also an undo that has not run
                replaceable |= {name, without_index(name), f"{spec['action']}:{spec['target']}"}
            elif step["kind"] in ("value", "file"):
                functions |= {name, without_index(name)}
    for name in names:
        if name not in replaceable and (has_ended or name in functions):
            yield name, FOR_FUNCTION if name in functions else UNMATCHED
