"""The conformance suite's interpreter. Arguments: sync or async, worker or client, the control URL, the target."""

import asyncio
import contextlib
import contextvars
import json
import os
import queue
import sys
import threading
import time
import urllib.request
import uuid
from dataclasses import dataclass
from typing import Any

import quorate
from quorate import testing

style, role, control, target = sys.argv[1:]
OUTAGE_WAIT = "1h"
ERRORS = {
    "error": KeyError,
    "permanent": quorate.PermanentError,
    "not_done": quorate.NotDoneError,
    "release": quorate.ReleaseError,
}


@dataclass
class Order:
    item: str


def ask(run, value):
    request = urllib.request.Request(f"{control}/{run}", json.dumps(value).encode())
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        instruction = json.load(response)
    return instruction["op"], instruction.get("arg")


async def ask_async(run: str, value: object) -> Any:
    """With FINISH_REQUESTS, a cancelled function leaves no request in flight, as in the other interpreters."""
    response = asyncio.get_running_loop().run_in_executor(None, ask, run, value)
    try:
        return await asyncio.shield(response)
    finally:
        while "FINISH_REQUESTS" in os.environ and not response.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([response])


def hello(kind, t, order):
    handoff = t.handoff.context["task_description"] if t.handoff else ""
    attempt = dict(id=t.id, key=t.key, epoch=t.epoch, context=t.context, agent=t.agent_id, checkpoint=t.checkpoint)
    return dict(attempt, kind=kind, item=order.item, handoff=handoff, customer=t.customer)


def fetch(url: str, is_effect: bool) -> None:
    """Raises the error of a real request."""
    try:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url).close()
    except OSError as error:
        if is_effect:
            raise quorate.NotDoneError("the shop is unavailable") from error
        raise


def finish(op, arg):
    if op in ("fetch", "fetch_in_effect"):
        return fetch(arg, op == "fetch_in_effect")
    if op == "throw":
        raise ERRORS[arg]("broken")
    return {"return": arg, "unencodable": float("nan"), "happened": quorate.Verdict(True, arg), "absent": False}[op]


def interpret(t, run, value):
    while True:
        op, arg = ask(run, value)
        if op == "log":
            value = t.log(arg)
        elif op == "save":
            value = t.save(arg)
        elif op == "reserve":
            with t.reserve(arg) as reservation:
                value = interpret(t, run, reservation.epoch)
        elif op == "hand_off":
            value = t.hand_off({"task_description": arg})
        elif op == "child":
            value = tasks["task"].submit(Order(arg)).result()
        elif op == "await_stop":
            ask(run, "!blocking")
            try:
                t.pause("1h")
            except quorate.Cancelled:
                value = t.cancelled
        elif op == "hang":
            ask(run, "!blocking")
            time.sleep(3600)
        else:
            return finish(op, arg)


async def interpret_async(t, run, value):
    while True:
        op, arg = await ask_async(run, value)
        if op == "log":
            value = t.log(arg)
        elif op == "save":
            value = await t.save(arg)
        elif op == "reserve":
            async with t.reserve(arg) as reservation:
                value = await interpret_async(t, run, reservation.epoch)
        elif op == "hand_off":
            value = await t.hand_off({"task_description": arg})
        elif op == "child":
            value = await (await tasks["task"].submit_async(Order(arg))).result_async()
        elif op in ("await_stop", "hang"):
            ask(run, "!blocking")  # without an await, so that a cancellation can arrive only in the sleep
            try:
                await asyncio.sleep(3600)
            except asyncio.CancelledError:
                value = t.cancelled
                await asyncio.sleep(3600 if op == "hang" else 0)
        else:
            return finish(op, arg)


def handler(kind):
    def plain(t, order: Order):
        return interpret(t, uuid.uuid4().hex, hello(kind, t, order))

    async def coroutine(t, order: Order):
        return await interpret_async(t, uuid.uuid4().hex, hello(kind, t, order))

    return plain if style == "sync" else coroutine


def chunks(t, item):
    run = uuid.uuid4().hex
    op, arg = ask(run, hello("chunks", t, Order(item)))
    while op == "emit":
        yield arg
        op, arg = ask(run, None)
    if op == "throw":
        raise ERRORS[arg]("broken")


async def chunks_async(t, item):
    pieces = chunks(t, item)
    while (piece := await asyncio.to_thread(next, pieces, None)) is not None:
        yield piece


def given(operation, **fields):
    return {option: operation[field] for option, field in fields.items() if field in operation}


def begin(t, o):
    """Calls the SDK for one operation. In the async style, it returns a coroutine."""
    plain, name, item = style == "sync", o.get("name"), o.get("item", "")
    evaluate_all, generate = (evaluate_program, chunks) if plain else (evaluate_program_async, chunks_async)
    wait = given(o, outage_wait="outage_wait")

    def fn(item):
        return handler("step")(t, Order(item))

    def use_url(url: str) -> Any:
        return evaluate_all(
            t, [*o.get("of", ()), {"do": "call", "name": "job", "kind": o["kind"], "item": url}, *o.get("else", ())]
        )

    def children() -> Any:
        options = {"key": lambda order: o["key"] + order.item} if "key" in o else {}
        return t.map(name, tasks[o["kind"]], map(Order, o["items"]), **options, **wait)

    return {
        "step": lambda: t.step(name, fn, item, **given(o, retries="retries"), **wait),
        "nest": lambda: t.step(name, evaluate_all, t, o["of"], **wait),
        "body": lambda: handler("body")(t, Order(item)),
        "map": lambda: children() if "kind" in o else t.map(name, fn, o["items"], **wait),
        "try": lambda: try_else(t, o) if plain else try_else_async(t, o),
        "revised": lambda: revised(t, o) if plain else revised_async(t, o),
        "finally": lambda: try_finally(t, o) if plain else try_finally_async(t, o),
        "patiently": lambda: evaluate_all(t, [each | {"outage_wait": OUTAGE_WAIT} for each in o["of"]]),
        "publish": lambda: t.publish(**{name: item}),
        "submit": lambda: submit(item) if plain else submit_async(item),
        "undo": lambda: t.undo(name, tasks[o["kind"]], Order(item)),
        "call": lambda: t.call(name, tasks[o["kind"]], Order(item), **given(o, key="key", detached="detached"), **wait),
        "sleep": lambda: t.sleep(name, o["seconds"]),
        "signal": lambda: t.signal(name, **given(o, timeout="seconds")),
        "callback": lambda: t.callback(name, use_url if "kind" in o else fn, identity=name),
        "ask": lambda: t.ask(name, item, **given(o, to="to", schema="schema", timeout="seconds")),
        "first": lambda: t.first(name, **{b["name"]: (lambda b=b: begin(t, b)) if plain else begin(t, b) for b in o["of"]}),
        "all": lambda: on_threads(t, o["of"]) if plain else asyncio.gather(*(evaluate_async(t, b) for b in o["of"])),
        "race": lambda: race(t, o["of"]),
        "continue": lambda: t.continue_with(Order(item)),
        "stream": lambda: t.stream(name, generate, t, item),
        "file": lambda: t.file(name, generate(t, item)),
    }[o["do"]]()


def revised(t: quorate.Context, operation: dict[str, Any]) -> int:
    if t.revision >= 1:
        evaluate_program(t, operation.get("of", []))
    return t.revision


async def revised_async(t: quorate.AsyncContext, operation: dict[str, Any]) -> int:
    if t.revision >= 1:
        await evaluate_program_async(t, operation.get("of", []))
    return t.revision


def try_else(t: quorate.Context, operation: dict[str, Any]) -> Any:
    try:
        return evaluate_program(t, operation["of"])
    except quorate.StepError:
        outcomes = evaluate_program(t, operation["else"])
        if operation.get("raise"):
            raise
        return outcomes


async def try_else_async(t: quorate.AsyncContext, operation: dict[str, Any]) -> Any:
    try:
        return await evaluate_program_async(t, operation["of"])
    except quorate.StepError:
        outcomes = await evaluate_program_async(t, operation["else"])
        if operation.get("raise"):
            raise
        return outcomes


def try_finally(t: quorate.Context, operation: dict[str, Any]) -> Any:
    try:
        return evaluate_program(t, operation["of"])
    finally:
        evaluate_program(t, operation["else"])


async def try_finally_async(t: quorate.AsyncContext, operation: dict[str, Any]) -> Any:
    try:
        return await evaluate_program_async(t, operation["of"])
    finally:
        await evaluate_program_async(t, operation["else"])


def submit(item: str) -> None:
    tasks["task"].submit(Order(item))


async def submit_async(item: str) -> None:
    await tasks["task"].submit_async(Order(item))


def outcome(value: Any, raises: bool = False) -> Any:
    if isinstance(value, quorate.StepError):
        if raises:
            raise value
        return {"code": value.code, "error": str(value)}
    if isinstance(value, quorate.File):
        return [value.name, value.size, value.sha256]
    return [outcome(v, raises) for v in value] if isinstance(value, list) else value


def evaluate(t, operation):
    try:
        return outcome(begin(t, operation), "raise" in operation)
    except quorate.StepError if operation.get("catch") else () as error:  # noqa: B030
        return outcome(error)


async def evaluate_async(t, operation):
    try:
        return outcome(await begin(t, operation), "raise" in operation)
    except quorate.StepError if operation.get("catch") else () as error:  # noqa: B030
        return outcome(error)


def evaluate_program(t, program):
    return [evaluate(t, operation) for operation in program]


async def evaluate_program_async(t, program):
    return [await evaluate_async(t, operation) for operation in program]


async def race(t, program):
    return [await outcome for outcome in asyncio.as_completed([asyncio.create_task(evaluate_async(t, o)) for o in program])]


def on_threads(t, program):
    ended, outcomes = queue.Queue(), [None] * len(program)

    def run(i):
        try:
            outcomes[i] = evaluate(t, program[i])
            ended.put(None)
        except BaseException as error:
            ended.put(error)

    for i in range(len(program)):
        threading.Thread(target=contextvars.copy_context().run, args=(run, i), daemon=True).start()
    for _ in program:
        if error := ended.get():
            raise error
    return outcomes


def flow(t, order: Order):
    return evaluate_program(t, ask(uuid.uuid4().hex, hello("flow", t, order))[1])


async def flow_async(t, order: Order):
    return await evaluate_program_async(t, (await asyncio.to_thread(ask, uuid.uuid4().hex, hello("flow", t, order)))[1])


def follow(handle):
    def report(event):
        if event.type in ("text", "reset"):
            ask("client", f"text {event.step} {event.text}" if event.type == "text" else f"reset {event.step}")

    async def follow_async():
        async for event in handle.stream_async():
            report(event)

    if style == "sync":
        for event in handle.stream():
            report(event)
    else:
        asyncio.run(follow_async())
    return "end"


def invoke(receiver, method, *args, **options):
    if style == "sync":
        return getattr(receiver, method)(*args, **options)
    return asyncio.run(getattr(receiver, f"{method}_async")(*args, **options))


def create_ticket(handle: Any, scope: str) -> str:
    try:
        return str(invoke(handle, "ticket", scope=scope, origin="https://app.example.com").url)
    except (ValueError, RuntimeError) as error:
        return f"error {error}"


def select(op: str, filters: dict[str, Any]) -> str:
    try:
        if op == "cancel_all":
            return str(invoke(app, "bulk", "cancel", **filters).done)
        return " ".join(sorted(task["task_id"] for task in invoke(app, "tasks", **filters)))
    except ValueError:
        return "error refused"


def request(op, arg):
    try:
        if op == "submit":
            options = {name: arg[name] for name in ("key", "lease", "attempt_timeout", "customer") if name in arg}
            return invoke(tasks[arg["kind"]], "submit", Order(arg["item"]), **options).id
        if op == "test":
            options = given(arg, signals="signals", answers="answers", revision="revision")
            run = testing.run(app, tasks["flow"], Order(arg["item"]), **options)
            steps = [f"{step.name}:{step.kind}:{step.state}" for step in run.steps]
            return {"state": run.state, "result": run.result() if run.state == "completed" else None, "steps": steps}
        if op in ("list", "cancel_all"):
            return select(op, arg)
        if op == "peek":
            return invoke(app.handle(arg), "result", timeout=0.2)
        if op in ("signal", "answer"):
            invoke(app.handle(arg["id"]), op, arg["name"], arg.get("value"), **given(arg, key="key"))
            return "sent"
        if op == "steps":
            return " ".join(f"{step.name}:{step.kind}:{step.state}" for step in invoke(app.handle(arg), op))
        if op == "file":
            return invoke(app.handle(arg["id"]), op, arg["name"]).decode()
        if op == "ticket":
            return create_ticket(app.handle(arg["id"]), arg["name"])
        if op == "stream":
            return follow(app.handle(arg))
        return invoke(app.handle(arg), op)
    except quorate.QuorateError as error:
        return f"error {error.code} {error.retry}" if os.environ.get("SHOW_RETRY") else f"error {error.code}"
    except quorate.TaskFailedError as error:
        return f"error {error.state}"
    except quorate.WaitTimeoutError as error:
        return "error unknown" if isinstance(error, quorate.OutcomeUnknownError) else "error timeout"


app = quorate.App()
flow_lease = float(os.environ.get("FLOW_LEASE", 60))
revision = int(os.environ.get("REVISION", 0))
quickly: Any = {} if "DEFAULT_RETRIES" in os.environ else {"retry_delay": 0.01}
tasks = {
    "task": app.task(f"job:{target}", **quickly)(handler("task")),
    "effect": app.effect(f"pay:{target}", handler("effect"), verify=handler("verify"), **quickly),
    "unverified": app.effect(f"wire:{target}", handler("effect"), approvers=1),
    "flow": app.task(f"flow:{target}", lease=flow_lease, revision=revision, **quickly)(flow if style == "sync" else flow_async),
    "flow_effect": app.effect(f"pay:{target}.flow", flow if style == "sync" else flow_async),
}
if "DEFAULT_RETRIES" in os.environ:
    tasks["patient_flow"] = app.task(f"patient:{target}", outage_wait=OUTAGE_WAIT)(flow if style == "sync" else flow_async)
if rate := os.environ.get("LIMIT"):
    tasks["limited"] = app.task(f"limited:{target}", limit=quorate.Limit(key="item", each=1, rate=rate))(handler("task"))
if cron := os.environ.get("CRON"):
    app.task(f"tick:{target}", cron=cron, zone=os.environ.get("ZONE") or None)(lambda t: "tick")
if role == "worker" and os.environ.get("DRAIN") == "default":
    app.run()
elif role == "worker":
    app.run(slots=int(os.environ.get("SLOTS", 2)), drain=float(os.environ.get("DRAIN", 0.05)), version=os.environ.get("VERSION"))
else:
    value = {"kind": "client"}
    while True:
        value = request(*ask("client", value))
