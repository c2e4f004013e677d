"""Measures the time that the monotonic clock has missed, because it stops while the host is suspended.

Linux and macOS have a clock that counts a suspend. The system clock also shows one elsewhere, and in a paused virtual
machine, but it may just have been set. Skipped time is therefore a reason to confirm a lease, never to give it up.
"""

import sys
import time
from typing import NamedTuple


class Offsets(NamedTuple):
    """How far the other clocks are ahead of the monotonic clock."""

    system: float
    uptime: float


def read_offsets() -> Offsets:
    now = time.monotonic()
    if sys.platform == "linux":
        uptime = time.clock_gettime(time.CLOCK_BOOTTIME)
    elif sys.platform == "darwin":
        uptime = time.clock_gettime(time.CLOCK_MONOTONIC_RAW)
    else:
        uptime = now
    return Offsets(time.time() - now, uptime - now)


def skipped_since(earlier: Offsets) -> float:
    """Returns the seconds for which the host may have been suspended."""
    now = read_offsets()
    return max(now.system - earlier.system, now.uptime - earlier.uptime, 0)
