"""Quorate's Python SDK with its default settings and a synchronous handler."""

from typing import Any

import load

import quorate

app = quorate.App(f"http://127.0.0.1:{load.PORT}")


@app.task("bench:empty")
def empty(_: quorate.Context, item: dict[str, Any]) -> int:
    return load.handle(item)


if load.MODE == "submit":
    load.submit_all(empty.submit)
else:
    app.run(slots=load.SLOTS)
