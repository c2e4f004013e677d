"""The Python worker of typescript/clients/tests/proxy-queue.test.mjs. It needs openai."""

import asyncio
import contextvars
import os
import queue
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from urllib.request import urlopen

import openai

import quorate

app = quorate.App(strict=True)
client = openai.OpenAI(api_key="unused", max_retries=0)
async_client = openai.AsyncOpenAI(api_key="unused", max_retries=0)
pool = ThreadPoolExecutor(2)
cache = {}


def gate(t, place):
    urlopen(f"{os.environ['GATE_URL']}/{t.id}/{place}").close()


def model_of(t):
    p = t.proxy("openai")
    return client.with_options(base_url=f"{p.base_url}/v1", api_key=p.token, http_client=p.http_client())


def ask(t, model):
    try:
        model.chat.completions.create(model="mock", messages=[{"role": "user", "content": t.id}])
    except openai.PermissionDeniedError:
        return "refused"
    return "answered"


async def ask_async(t, model):
    try:
        await model.chat.completions.create(model="mock", messages=[{"role": "user", "content": t.id}])
    except openai.PermissionDeniedError:
        return "refused"
    return "answered"


class Consumer:
    """Runs all jobs on one thread, which the first caller starts."""

    def __init__(self, inherits_context=False):
        self._jobs = queue.Queue()
        self._lock = threading.Lock()
        self._inherits_context = inherits_context
        self._thread = None

    def run(self, job):
        with self._lock:
            if not self._thread:
                context = contextvars.copy_context() if self._inherits_context else contextvars.Context()
                self._thread = threading.Thread(target=context.run, args=(self._consume,), daemon=True)
                self._thread.start()
        outcome = Future()
        self._jobs.put((job, outcome))
        return outcome.result()

    def _consume(self):
        while True:
            job, outcome = self._jobs.get()
            try:
                outcome.set_result(job())
            except Exception as error:
                outcome.set_exception(error)


consumers = {"queue": Consumer(), "idle-starter": Consumer(), "context": Consumer(inherits_context=True)}


@app.task("ask:queue")
def behind_queue(t):
    return t.step("ask", lambda: consumers["queue"].run(lambda: ask(t, model_of(t))))


@app.task("start:consumer")
def start_consumer(t, name):
    if name != "idle-starter":
        model_of(t)
    consumers[name].run(lambda: None)
    gate(t, "hold")


@app.task("ask:consumer")
def behind_consumer(t, name):
    model = model_of(t)
    return t.step("ask", lambda: consumers[name].run(lambda: ask(t, model)))


@app.task("ask:late")
def after_cancellation(t, name):
    model = model_of(t)
    gate(t, "hold")
    try:
        consumers[name].run(lambda: ask(t, model))
    finally:
        gate(t, "end")


async def consume(jobs):
    while True:
        t, model, outcome = await jobs.get()
        outcome.set_result(await ask_async(t, model))


@app.task("ask:asyncio")
async def behind_asyncio_task(t, is_starter):
    p = t.proxy("openai")
    model = async_client.with_options(base_url=f"{p.base_url}/v1", api_key=p.token, http_client=p.async_http_client())
    if is_starter:
        cache["jobs"] = asyncio.Queue()
        cache["consumer"] = asyncio.create_task(consume(cache["jobs"]))
        return await asyncio.to_thread(gate, t, "hold")
    outcome = asyncio.get_running_loop().create_future()
    cache["jobs"].put_nowait((t, model, outcome))
    return await outcome


@app.task("start:cache")
def fill_cache(t):
    p = t.proxy("openai")
    cache["model"] = model_of(t)
    cache["http"] = p.http_client()
    cache["stopped"] = t._attempt.stopped
    cache["async"] = async_client.with_options(base_url=f"{p.base_url}/v1", api_key=p.token, http_client=p.async_http_client())
    gate(t, "hold")


@app.task("ask:cache")
def with_cached_client(t, way):
    model = cache["model"]
    if way == "race":  # both tasks have found the cache empty, and the other one has stored its client last
        model_of(t)
    if way == "pool":
        return pool.submit(ask, t, model).result()
    if way == "thread":
        return Consumer().run(lambda: ask(t, model))
    return ask(t, model) if way == "handler" else t.step("ask", lambda: ask(t, model))


@app.task("ask:async-cache")
async def with_cached_async_client(t, way):
    if way == "to_thread":
        return await asyncio.to_thread(ask, t, cache["model"])
    if way == "gather":
        return (await asyncio.gather(ask_async(t, cache["async"])))[0]
    model_of(t)
    return await t.step("ask", lambda: ask_async(t, cache["async"]))


@app.task("ask:raced-cache")
async def with_raced_cache(t: quorate.AsyncContext) -> str:
    model_of(t)  # it has found the cache empty too, but uses the other task's client
    await asyncio.to_thread(gate, t, "hold")
    return (await asyncio.gather(ask_async(t, cache["async"])))[0]


outside = Consumer()
outside.run(lambda: None)  # no task has started its thread


@app.task("await:cache-owner")
def await_cache_owner(t: quorate.Context) -> None:
    cache["stopped"].result()  # the cluster completes a task before its worker knows


@app.task("ask:outside")
def outside_any_task(t: quorate.Context) -> str:
    try:
        return outside.run(lambda: cache["http"].get("/v1/models").text)
    except quorate.Cancelled:
        return "cancelled"


if __name__ == "__main__":
    app.run(slots=8)
