"""Submitting tasks, waiting for them and querying them, and the state of a running attempt.

Files:
    task         Task, which submits, and Handle: result, cancel, retry, fork, signal, answer, logs, files and streams
    submissions  submit_many's batches
    direct       the fast path of a blocking submit, on the caller's thread
    requests     records a handler's submissions and signals, so that a replay does not repeat them
    keyed        sends messages to keyed workflows; KeyHandle and Message
    values       reads the values that a task has published
    events       reads and resumes a task's stream of server-sent events
    long_poll    waits for a change in the cluster
    query        lists, counts and changes the tasks that a filter selects
    rules        the limits, schedules and options that a declaration stores in the cluster
    attempt      one attempt at a leased task: its lease clock, its stop signal and the upload of its log

attempt is here, and not in _worker, because the submissions, proxy calls and steps of a handler all need it.

It may import _core, _introspection and _transport.
"""
