"""The application of docs/govern/customers.md. app.ts and app/main.go are the same program.

Without arguments it is the worker. With an operation and a customer it is the backend, and prints the outcome as JSON.
"""

import json
import sys
from typing import Any
from urllib.parse import quote

import openai

import quorate

app = quorate.App()
shared = openai.OpenAI(api_key="unused", max_retries=0, timeout=120)


def ask(t: quorate.Context, prompt: str) -> str:
    p = t.proxy("openai")
    client = shared.with_options(base_url=f"{p.base_url}/v1", api_key=p.token, http_client=p.http_client())
    try:
        return client.responses.create(model="gpt-5", input=prompt).output_text
    except openai.RateLimitError as error:
        if error.code == "budget_spent":
            raise quorate.PermanentError("your plan's limit is reached") from error
        raise


@app.task("answer:question")
def answer(t: quorate.Context, question: str) -> str:
    return t.step("answer", ask, t, question)


@app.task("chat:user", keyed=True)
def chat(t: quorate.Context, _: str = "") -> str:
    return t.step("answer", ask, t, t.signal("message"))


@app.task("report:usage")
def report(t: quorate.Context, _: str) -> str:
    return t.customer


@app.task("report:all", cron="@yearly", customer="scheduled")
def report_all(t: quorate.Context, customers: list[str]) -> list[Any]:
    return t.map("reports", report, customers, customer=lambda customer: customer)


def serve(operation: str, customer: str, question: str) -> Any:
    if operation == "submit":
        run = answer.submit(question, customer=customer)
        runs = app.tasks(customer=customer, no_parent=True, newest=True, limit=20)
        return [run.id, *(each["task_id"] for each in runs)]
    if operation == "chat":
        return chat.send(customer, "message", question, customer=customer).run().id
    if operation == "plan":
        plan = app.request("GET", f"/v1/budgets/plans/customers/{quote(customer, safe='')}")
        return plan
    try:
        p = app.proxy("openai")
        direct = openai.OpenAI(base_url=f"{p.base_url}/v1", api_key=p.token, http_client=p.http_client(), max_retries=0)
        response = direct.responses.create(model="gpt-5", input=question, extra_headers={"X-Quorate-Customer": customer})
    except openai.RateLimitError as error:
        return {"code": error.code}
    return {"id": response.id}


if len(sys.argv) == 1:
    app.run()
else:
    print(json.dumps(serve(sys.argv[1], sys.argv[2], "Why?")))
