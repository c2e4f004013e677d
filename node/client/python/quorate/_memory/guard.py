"""The test runner's guard of a keyed run that has restarted with a new state.

As on a cluster, the run fails instead of making a call that may repeat an effect or a send that it has yet to reach again.
"""

import re

from .._steps.history import Json
from .record import Record
from .recovery import is_same_call

REPEAT_ERROR = "retry_needs_choice: the run restarted with a new state"
_SEND_MARKER = "/!sent"  # an unreached child inside a send, which the SDK reports when it replays that send


def is_send(name: str) -> bool:
    return name.rpartition("/")[2].startswith("!send:")


def is_inside_map(name: str) -> bool:
    return bool(re.search(r"/\d+(/|$)", name))


def guard(run: Record) -> None:
    """Marks the effects and sends of a run that has just restarted as unreached."""
    run.is_guarded = run.on_new_state != "repeat"
    for name, step in list(run.steps.items()):
        if is_send(name) and step["state"] == "done":
            run.change(name + _SEND_MARKER, kind="child", state="done", unreached=True, fingerprint="", hidden_fingerprint="")
        elif step.get("is_effect") and not step.get("unreached"):
            step |= {"unreached": True, "fingerprint": "", "hidden_fingerprint": step["fingerprint"]}


def find_repeat(run: Record, children: list[Record], requests: list[Json]) -> str:
    """Returns the run's error if one of the requests may repeat an earlier step, or else ""."""
    reached = {step.get("task_id") for step in run.steps.values() if not step.get("unreached")}
    standing = [child for child in children if child.is_effect and child.state == "completed" and not child.is_undone]
    effects = [c.step for c in standing if c.id not in reached and not any(_is_call_of(c, request) for request in requests)]
    markers = [name for name, step in run.steps.items() if name.endswith(_SEND_MARKER) and step.get("unreached")]
    for request in requests:
        name = request["name"].removesuffix("/id")
        earlier: list[str] = []
        if is_send(name) and name != request["name"] and request["name"] not in run.steps:
            earlier = [marker.removesuffix(_SEND_MARKER) for marker in markers] + effects
        elif "task" in request and not request.get("undo") and not any(_is_call_of(child, request) for child in children):
            earlier = effects
        if earlier:
            return (
                f'{REPEAT_ERROR}, and its new step "{name}" may repeat its earlier step "{earlier[0]}", which has taken effect; '
                "force makes the new call as well, so a payment is made again"
            )
    return ""


def _is_call_of(child: Record, request: Json) -> bool:
    """Tells whether a request means an earlier child, or another child of a capability without effects."""
    spec = request.get("task", {})
    if any(child.spec[part] != spec.get(part) for part in ("action", "target")):
        return False
    return not child.is_effect or child.step == request["name"] or is_same_call(child.step, child.spec, spec, other_code=False)
