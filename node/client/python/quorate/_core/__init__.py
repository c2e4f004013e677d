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

These classes belong to this folder too. Their files are at the top, because stored values contain their modules' names:
    ../_errors      the errors
    ../_records     Step, File, Event and Ticket
    ../_query       BulkResult
    ../_rules       Limit
    ../_effects     Verdict
    ../_middleware  Middleware, AttemptInfo and StepInfo
    ../_outages     the Outage in a StepError

It imports no other folder.
"""
