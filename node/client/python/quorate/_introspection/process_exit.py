"""Ends a process whose exit a hung handler would block."""

import os
import threading
import time

EXIT_SECONDS = 5  # for the interpreter to shut down after a HungHandlersError


def bound_exit() -> None:
    """Ends the process if its shutdown blocks. Python waits for all pool threads at exit, also those of a hung handler."""
    exiting = threading.Event()

    def end_process() -> None:
        exiting.wait()
        time.sleep(EXIT_SECONDS)
        os._exit(1)

    # Functions of the module atexit run too late, after that wait.
    if register := getattr(threading, "_register_atexit", None):
        threading.Thread(target=end_process, name="quorate-exit", daemon=True).start()
        register(exiting.set)
