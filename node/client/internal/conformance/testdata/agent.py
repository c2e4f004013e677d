"""The conformance suite's interpreter. Arguments: sync or async, worker or client, the control URL, the target."""

import asyncio
import json
import sys
import time
import urllib.request
import uuid
from dataclasses import dataclass

import quorate

style, role, control, target = sys.argv[1:]
ERRORS = {
    "error": KeyError("broken"),
    "permanent": quorate.PermanentError("broken"),
    "not_done": quorate.NotDoneError("broken"),
    "release": quorate.ReleaseError("broken"),
}


@dataclass
class Order:
    item: str


def ask(run, value):
    request = urllib.request.Request(f"{control}/{run}", json.dumps(value).encode())
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        instruction = json.load(response)
    return instruction["op"], instruction.get("arg")


def hello(kind, t, order):
    handoff = t.handoff.context["task_description"] if t.handoff else ""
    return dict(kind=kind, id=t.id, key=t.key, agent=t.agent_id, item=order.item, checkpoint=t.checkpoint, handoff=handoff)


def finish(op, arg):
    if op == "throw":
        raise ERRORS[arg]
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
            try:
                t.pause("1h")
            except quorate.Cancelled:
                value = t.cancelled
        elif op == "hang":
            time.sleep(3600)
        else:
            return finish(op, arg)


async def interpret_async(t, run, value):
    while True:
        op, arg = await asyncio.to_thread(ask, run, value)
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


def invoke(receiver, method, *args, **options):
    if style == "sync":
        return getattr(receiver, method)(*args, **options)
    return asyncio.run(getattr(receiver, f"{method}_async")(*args, **options))


def request(op, arg):
    try:
        if op == "submit":
            options = {name: arg[name] for name in ("key", "lease", "attempt_timeout") if name in arg}
            return invoke(tasks[arg["kind"]], "submit", Order(arg["item"]), **options).id
        if op == "peek":
            return invoke(app.handle(arg), "result", timeout=0.2)
        return invoke(app.handle(arg), op)
    except quorate.QuorateError as error:
        return f"error {error.code}"
    except quorate.TaskFailedError as error:
        return f"error {error.state}"
    except quorate.WaitTimeoutError as error:
        return "error unknown" if isinstance(error, quorate.OutcomeUnknownError) else "error timeout"


app = quorate.App()
tasks = {
    "task": app.task(f"job:{target}", retry_delay=0.01)(handler("task")),
    "effect": app.effect(f"pay:{target}", handler("effect"), verify=handler("verify"), retry_delay=0.01),
    "unverified": app.effect(f"wire:{target}", handler("effect"), approvers=1),
}
if role == "worker":
    app.run(slots=2, drain=0.05)
else:
    value = {"kind": "client"}
    while True:
        value = request(*ask("client", value))
