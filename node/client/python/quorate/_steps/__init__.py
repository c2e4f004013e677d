"""Saves the steps of a handler, and replays them. Start with steps, which calls operations, which calls store.

Files:
    methods       the signatures and docstrings of t.step, t.call, t.map, t.sleep, t.signal, t.ask, t.first and the others
    steps         implements those methods, including children, undo tasks, signals, questions and races, and sets the
                  defaults of their options, such as retry_delay
    operations    what they have in common: the enclosing step, valid names, the limit on steps, saving and waiting
    store         saves steps in batches, polls for awaited ones, and decides when to suspend the task
    history       matches calls to saved steps, numbers repeated names, and reports step_differs
    identity      the fingerprint of a call's arguments
    moves         detects that a loop's items have moved after a deploy
    order         delivers concurrent outcomes in their saved order
    tries         runs a step's function, with its timeout, its retries and the growth of their delay
    unwinding     ends the function of a step that must wait, so that it releases its locks
    reruns        runs such a step again when its wait is over
    backoffs      saves and carries out the waits between tries, including Retry-After and outage_wait
    uncaught      finds the failed steps behind a handler's error
    ending        closes an attempt's steps, and reports which errors were uncaught
    signal_waits  passes an abandoned wait for a signal on to the next one
    callbacks     creates and saves the URL of t.callback
    content       uploads the text of t.stream and the bytes of t.file
    locks         t.reserve's reservations, and their replay
    checkpoints   the format of the checkpoints of a task and its steps
    middleware    calls the hooks of Middleware around attempts and steps
    runners       waits and calls user code, blocking or with asyncio
    plain_values  warns that a step's value has lost its class
    tool_state/   saves and restores the changes that an agent's tools make to the handler's data

It may import _core, _introspection, _transport, _tasks and _proxy.
"""
