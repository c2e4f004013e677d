"""Increments the number in a file. The lock holds while the task sleeps, so no increment is lost."""

from pathlib import Path

import quorate

app = quorate.App(strict=True, outage_wait="10m")


def read(path: str) -> int:
    return int(Path(path).read_text())


def write(path: str, count: int) -> None:
    Path(path).write_text(str(count))


@app.task("increment:file")
def increment(t: quorate.Context, path: str) -> int:
    with t.reserve(path):
        count = t.step("read", read, path) + 1
        t.sleep("work", "2s")
        t.step("write", write, path, count)
    return count


if __name__ == "__main__":
    app.run()
