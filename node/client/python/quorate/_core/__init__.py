"""Configuration, options, values, and the state that every other folder shares. Nothing here sends a request.

Files:
    config      connection settings from arguments, QUORATE_* and the saved login; the logger
    options     the options of tasks, submissions and steps, their fields in a submission, and the parsing of durations
    codec       converts between JSON and annotated types, such as dataclasses and Pydantic models; JSON Schemas
    round_trip  checks that a value comes back from JSON unchanged
    frames      the step operations in progress, and the branches of t.first
    caller      finds the attempt or step for which the calling code works
    blocking    runs a coroutine without an event loop, or a function on a new thread
    host_clock  measures how long the host was suspended

The errors (../_errors.py), the records Step, File, Event and Ticket (../_records.py) and BulkResult (../_query.py) belong to
this folder too.

It imports no other folder.
"""
