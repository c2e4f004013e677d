"""A shop for reports, with FastAPI. One process serves the page and runs the worker. Start it with ./start.sh python."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import quote

import httpx
import openai
from fastapi import Depends, FastAPI, Header, HTTPException
from fastapi.responses import FileResponse

import quorate

PRICE_CENTS = 900
LIMIT_REACHED = "Your budget for this month is spent."

app = quorate.App(strict=True, outage_wait="10m")
models = openai.OpenAI(api_key="unused", max_retries=0, timeout=120)
provider = httpx.Client(base_url=os.environ["PROVIDER_URL"], timeout=10)


@dataclass
class Order:
    id: str  # chosen by the page, so that a repeated request starts no second run
    topic: str
    email: str


# ---- The workflow. The provider ignores a request whose key it has seen, so every step is safe to repeat.


def start_payment(notify_url: str, t: quorate.Context) -> None:
    response = provider.post("/payments", json={"key": t.id, "cents": PRICE_CENTS, "notify_url": notify_url})
    t.publish(stage="paying", checkout_url=response.raise_for_status().json()["checkout_url"])


def payment_status(key: str) -> str:
    return str(provider.get("/payments", params={"key": key}).raise_for_status().json()["status"])


@app.task("refund:payment")
def refund(t: quorate.Context, key: str) -> None:
    provider.post("/payments/refund", json={"key": key}).raise_for_status()  # also closes an unpaid checkout


def write(t: quorate.Context, topic: str) -> Iterator[str]:
    p = t.proxy("openai")  # charges the run's customer
    client = models.with_options(base_url=f"{p.base_url}/v1", api_key=p.token, http_client=p.http_client())
    try:
        with client.responses.create(model="gpt-5", input=topic, max_output_tokens=500, stream=True) as events:
            for event in events:
                if event.type == "response.output_text.delta":
                    yield event.delta
                elif event.type == "response.completed":
                    return
        raise quorate.PermanentError("the model did not finish")
    except openai.RateLimitError as error:
        if error.code == "budget_spent":  # refund now, instead of waiting for next month's budget
            raise quorate.PermanentError(LIMIT_REACHED) from error
        raise


def deliver(key: str, email: str, text: str) -> None:
    response = provider.post("/mail", json={"key": key, "to": email, "text": text})
    if response.status_code == 422:
        raise quorate.PermanentError("the address was rejected")
    response.raise_for_status()


@app.task("order:report", lease="10s")  # a short lease, so that a crashed worker's runs resume soon
def report(t: quorate.Context, order: Order) -> None:
    t.undo("payment", refund, t.id)  # runs if anything below fails, or the run is cancelled
    events = t.callback("payment", start_payment, t)
    status = "pending"
    while status == "pending":
        t.signal(events, timeout="1h")
        status = t.step("confirm", payment_status, t.id)  # a callback proves nothing, so ask the provider
    if status != "paid":
        raise quorate.PermanentError("the payment was declined")
    t.publish(stage="writing")
    text = t.stream("write", write, t, order.topic)
    t.publish(stage="delivering")
    t.step("deliver", deliver, t.id, order.email, text)


# ---- The web server


@asynccontextmanager
async def run_worker(_: FastAPI) -> AsyncIterator[None]:
    worker = asyncio.create_task(app.run_async(name="reports"))  # leaves SIGTERM to the web server
    worker.add_done_callback(lambda _: signal.raise_signal(signal.SIGTERM))  # if the worker fails, stop serving too
    yield
    app.stop()
    await worker  # lets running steps finish


web = FastAPI(lifespan=run_worker)


def signed_in(x_demo_customer: Annotated[str, Header()] = "") -> str:
    """A STAND-IN FOR SIGN-IN: it believes the browser. Return the customer of your own session instead."""
    if x_demo_customer not in ("acme", "globex"):
        raise HTTPException(401, "Sign in first.")
    return x_demo_customer


Customer = Annotated[str, Depends(signed_in)]


def own_run(run_id: str, customer: Customer) -> quorate.Handle[None]:
    """The app's token reads every customer's runs, so each route that takes a run's ID needs this check."""
    run = report.handle(run_id)
    try:
        if run.status().get("customer") == customer:
            return run
    except quorate.QuorateError as error:
        if error.status not in (400, 404):
            raise
    raise HTTPException(404, "There is no such order.")


def budget(customer: str) -> Any:
    return app.request("GET", f"/v1/budgets/plans/customers/{quote(customer, safe='')}")


@web.get("/")
def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("index.html"))


@web.get("/account")
def account(customer: Customer) -> dict[str, Any]:
    plan = budget(customer)
    runs = app.tasks(customer=customer, action="order", no_parent=True, newest=True, limit=20)
    return {
        "remaining": plan["limits"][0]["remaining"],
        "exhausted": plan["exhausted"],
        "runs": [{"id": run["task_id"], "topic": run["description"], "state": run["state"]} for run in runs],
    }


@web.post("/runs")
def place_order(order: Order, customer: Customer) -> dict[str, str]:
    if not all(0 < len(field) <= 100 for field in (order.id, order.topic, order.email)):
        raise HTTPException(422, "The ID, topic and address each need 1 to 100 characters.")
    if budget(customer)["exhausted"]:
        raise HTTPException(402, LIMIT_REACHED)
    try:
        return {"id": report.submit(order, key=f"{customer}:{order.id}", customer=customer, description=order.topic).id}
    except quorate.QuorateError as error:
        if error.code == "idempotency_key_reused":
            raise HTTPException(409, "This ID belongs to a different order.") from error
        raise


@web.post("/runs/{run_id}/ticket")
def ticket(run: Annotated[quorate.Handle[None], Depends(own_run)], origin: Annotated[str, Header()] = "") -> dict[str, str]:
    return {"url": run.ticket(scope="progress", origin=origin).url}
