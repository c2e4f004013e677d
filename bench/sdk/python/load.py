"""The load of a Python client. src/load.ts describes its arguments and output."""

import multiprocessing
import os
import sys
import time
from collections.abc import Callable
from typing import Any

SLOTS = 64
MODE = sys.argv[1]
PORT, WARM_UP, TOTAL = map(int, sys.argv[2:5])
TEXT = "x" * 1024
MAIN_PROCESS = os.getpid()

counted = multiprocessing.get_context("fork").Value("q")  # shared with the processes of Celery's default pool


def count() -> None:
    with counted.get_lock():
        counted.value += 1
        if counted.value in (WARM_UP, TOTAL):
            cpu_seconds = time.process_time() if os.getpid() == MAIN_PROCESS else 0  # a child knows only its own share
            os.write(1, f"mark {time.monotonic()} {cpu_seconds}\n".encode())  # Celery redirects sys.stdout


def handle(item: dict[str, Any]) -> int:
    count()
    return int(item["index"])


def submit_all(submit: Callable[[dict[str, Any]], object]) -> None:
    for index in range(TOTAL):
        submit({"index": index, "text": TEXT})
        count()
