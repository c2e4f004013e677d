"""The outage that a StepError carries. _transport/outages.py decides which errors are outages.

This module must keep its name, which pickles and LangGraph's checkpoints store with each value. It belongs to _core.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Outage:
    reset: float = 0  # the seconds of Retry-After, if they exceed one
