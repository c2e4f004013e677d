"""Names a question inside an agent tool tool/CALL_ID/NAME, although the tools of that agent are steps of their own.

A replay skips those that have finished, so it cannot count their questions. The step QUESTION!name has the chosen name.
"""

import itertools

from ..._core.frames import Frame
from ..._steps.steps import Steps

ALIAS = "!name"


def adopt_questions(steps: Steps, tool: Frame, agent_tool: Frame) -> None:
    history = steps._store.history
    outer = tool.names

    def rename(question: Frame) -> str:
        alias = question.name + ALIAS
        if alias in history.known:
            return str(history.known[alias]["value"])
        base = f"{agent_tool.name}/{question.names.prefix.removeprefix(f'{tool.name}/')}{question.written}"
        if question.name not in steps.question_names:
            saved = [history.known[name]["value"] for name in history.below.get(agent_tool.name, ()) if name.endswith(ALIAS)]
            taken = {*saved, *steps.question_names.values()}
            names = (f"{base}~{number}".removesuffix("~1") for number in itertools.count(1))
            steps.question_names[question.name] = next(name for name in names if not (name in taken or history.has(name)))
        name = outer._take(steps.question_names[question.name])
        steps._store.save([steps.operations.request(question, value=name) | {"name": alias}])
        return name

    tool.rename_question = rename


def pass_questions(steps: Steps, tool: Frame) -> None:
    """Notes that a replay has reached the questions of a tool, whether that runs or is saved."""
    history = steps._store.history
    with steps._store.lock:
        for name in history.below.get(tool.name, ()):
            if name.endswith(ALIAS):
                tool.names._take(history.known[name]["value"])
