"""The result of a verifier. The handlers of effects are in _worker/effects.py.

This module must keep its name, which pickles and LangGraph's checkpoints store with each value. It belongs to _core.
"""

from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True)
class Verdict:
    """A verifier's finding. If the effect happened, `result` becomes its result."""

    happened: bool | Literal["partial"]
    result: object = None
