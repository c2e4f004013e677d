"""The connections to one address.

A TLS handshake costs as much CPU time as several requests. On a busy host, a handshake for each request of a burst
would make them all time out. So a request waits for a used connection, or for its turn to open a new one.
"""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable

from .tls import Streams

IDLE_SECONDS = 30  # shorter than the keep-alive timeouts of nodes and common proxies
MAX_IDLE = 128
DIALS = 2  # in progress while the event loop is late; otherwise, started per tick
TICK_SECONDS = 0.002
LATE_SECONDS = 0.01

_Waiter = asyncio.Future[Streams | OSError | None]  # None is a turn to dial


class Pool:
    def __init__(self, dial: Callable[[], Awaitable[Streams]]) -> None:
        self._dial = dial
        self._idle: deque[tuple[float, Streams]] = deque()
        self._waiters: deque[_Waiter] = deque()
        self._long_polls: deque[_Waiter] = deque()  # served last, because each keeps its connection
        self._dialing = 0
        self._is_ticking = False

    def close(self) -> None:
        while self._idle:
            _abort(self._idle.pop()[1])

    async def take(self, path: str) -> Streams:
        while self._idle and time.monotonic() - self._idle[0][0] >= IDLE_SECONDS:
            _abort(self._idle.popleft()[1])
        while self._idle:
            _, streams = self._idle.pop()
            if _is_open(streams):
                return streams
            _abort(streams)
        must_wait = self._waiters or self._long_polls or self._dialing >= DIALS
        if must_wait and (used := await self._wait(path)):
            return used
        self._dialing += 1
        try:
            return await self._dial()
        except OSError as error:
            while self._wake(error):  # so that they fail over together
                pass
            raise
        finally:
            self._dialing -= 1

    def give(self, streams: Streams) -> None:
        if not _is_open(streams) or len(self._idle) >= MAX_IDLE:
            _abort(streams)
        elif not self._wake(streams):
            self._idle.append((time.monotonic(), streams))

    async def _wait(self, path: str) -> Streams | None:
        waiter: _Waiter = asyncio.get_running_loop().create_future()
        if path.endswith(("/renew", "/start")):  # a lease must not expire in the queue
            self._waiters.appendleft(waiter)
        elif "?wait=" in path:
            self._long_polls.append(waiter)
        else:
            self._waiters.append(waiter)
        self._schedule_tick()
        try:
            outcome = await waiter
        except asyncio.CancelledError:
            if not waiter.cancelled() and isinstance(unused := waiter.result(), tuple):
                self.give(unused)
            raise
        if isinstance(outcome, OSError):
            raise outcome.with_traceback(None)
        return outcome

    def _wake(self, outcome: Streams | OSError | None) -> bool:
        while queue := self._waiters or self._long_polls:
            if not (waiter := queue.popleft()).done():
                waiter.set_result(outcome)
                return True
        return False

    def _schedule_tick(self) -> None:
        if (self._waiters or self._long_polls) and not self._is_ticking:
            self._is_ticking = True
            asyncio.get_running_loop().call_later(TICK_SECONDS, self._tick, time.monotonic() + TICK_SECONDS)

    def _tick(self, due: float) -> None:
        is_late = time.monotonic() - due > LATE_SECONDS
        for _ in range(DIALS - self._dialing if is_late else DIALS):
            self._wake(None)
        self._is_ticking = False
        self._schedule_tick()


def _is_open(streams: Streams) -> bool:
    return not streams[0].at_eof() and not streams[1].is_closing()


def _abort(streams: Streams) -> None:
    streams[1].transport.abort()
