"""Celery with stored results and late acknowledgements. Further arguments go to its worker."""

import sys

import celery
import load

url = f"redis://127.0.0.1:{load.PORT}"
app = celery.Celery("bench", broker=url, backend=url)
# With a limited prefetch, the thread pool idles between its reads from Redis.
app.conf.update(task_acks_late=True, worker_prefetch_multiplier=0)
empty = app.task(name="empty")(load.handle)

if load.MODE == "submit":
    load.submit_all(empty.delay)
else:
    app.worker_main(["--quiet", "worker", "--without-gossip", "--without-mingle", "--without-heartbeat", *sys.argv[5:]])
