"""Leases tasks, runs their handlers and reports the outcomes. An attempt's lease clock and log are in _tasks/attempt.py.

Files:
    worker       the main loop: registers, polls for tasks, fills slots, drains and stops
    renewals     renews all leases in one request, and detects cancellations
    session      the open connection by which the cluster notices a dead worker at once
    completions  reports outcomes in batches
    abandoned    limits and reports the handlers that ignore their stop signal
    handler      calls a handler, and turns its result or error into an outcome
    revision     decides a run's revision before its handler starts
    effects      the same for exactly_once effects and their verifiers

Context and AsyncContext (../_context.py) belong to this folder too. They are a handler's `t`: checkpoints, log, reserve,
hand_off and proxy.

It may import _core, _introspection, _transport, _tasks, _proxy and _steps.
"""
