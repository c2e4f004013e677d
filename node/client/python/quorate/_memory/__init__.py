"""The cluster of quorate.testing, in memory and on a virtual clock. It copies rules of the ledger, and must change with them.

Files:
    cluster   the routes that a handler uses: tasks, steps, children, signals, questions and timers
    record    one task
    retries   the decision after a failed attempt
    recovery  the steps that run again, undo tasks and changed calls
    callbacks the URLs of t.callback, their signals, and what a retry does with them
    customers the inheritance of a task's customer
    keys      keyed workflows: mailboxes, state and the order of runs
    guard     a keyed run that has restarted with a new state
    locks     reservations
    unused    the supplied results that have replaced nothing

It may import _worker and the folders below it, but no adapter. Only ../testing.py imports it.
"""
