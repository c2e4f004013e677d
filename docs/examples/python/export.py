"""Exports each customer's data as a file every night, two at a time and ten a minute for one customer."""

import json
import os
from collections.abc import Iterator
from dataclasses import dataclass
from urllib.request import urlopen

import quorate

app = quorate.App(strict=True, outage_wait="10m")


@dataclass
class Job:
    customer: str
    rows: int


def rows(job: Job) -> Iterator[str]:
    yield "customer,row\n"
    for row in range(job.rows):
        yield f"{job.customer},{row}\n"


def jobs() -> list[Job]:
    with urlopen(os.environ["BANK_URL"] + "/jobs", timeout=30) as response:
        return [Job(job["customer"], job["rows"]) for job in json.load(response)]


@app.task("export:data", limit=quorate.Limit(key="customer", each=2, rate="10/m"))
def export(t: quorate.Context, job: Job) -> quorate.File:
    return t.file("all.csv", rows(job))


@app.task("export:all", cron="30 2 * * *", zone="Europe/Berlin")
def night(t: quorate.Context) -> int:
    files = t.map("export", export, t.step("list", jobs))
    return sum(isinstance(file, quorate.File) for file in files)


if __name__ == "__main__":
    app.run()
