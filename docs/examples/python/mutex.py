"""Increments the number in a file. The lock holds while the task sleeps, so no increment is lost."""

from pathlib import Path

import quorate

app = quorate.App(strict=True, outage_wait="10m")


@app.task("increment:file")
def increment(t: quorate.Context, path: str) -> int:
    with t.reserve(path):
        count = t.step("read", lambda: int(Path(path).read_text())) + 1
        t.sleep("work", "2s")
        t.step("write", lambda: Path(path).write_text(str(count)))
    return count


if __name__ == "__main__":
    app.run()
