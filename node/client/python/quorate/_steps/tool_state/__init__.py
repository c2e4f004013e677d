"""Saves the changes that an agent's tools make to the handler's data, and restores them when a replay skips the tools. It serves
every framework. The data is the option tool_state, or else the run's context and the tools' captured variables.

Files:
    option    validates tool_state, and is the adapters' entry point for it
    journal   records which tool has made which change
    snapshot  copies the data, and encodes the difference between two copies as JSON edits
    replay    the format of the saved records, and the order in which a replay applies them
    patch     applies one change's edits
    baseline  notices that a replay starts with other data than the first run
    unsaved   warns about changes that no replay restores

It is part of _steps, and may import the same folders.
"""
