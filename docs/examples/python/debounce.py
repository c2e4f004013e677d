"""Indexes a document once its edits pause. `debounce.py` is the worker, and `debounce.py DOCUMENT TEXT` sends an edit."""

import sys

import quorate

app = quorate.App(strict=True, outage_wait="10m")


def index(document: str, text: str) -> None:
    print(f"indexed {document}: {text}", flush=True)


@app.task("reindex:document", keyed=True)
def reindex(t: quorate.Context) -> None:
    edits = t.signals("edit", returns=str, quiet="2s")
    t.step("index", index, t.run_key, edits[-1])  # an edit that arrives now starts the next run


if __name__ == "__main__":
    if len(sys.argv) == 1:
        app.run()
    else:
        reindex.send(sys.argv[1], "edit", sys.argv[2])
