// A shop for reports, with Express. One process serves the page and runs the worker. Start it with ./start.sh typescript.

import { fileURLToPath } from "node:url";
import express, { type NextFunction, type Request, type Response } from "express";
import OpenAI from "openai";
import { App, type Context, type Handle, PermanentError, QuorateError } from "quorate";

const priceCents = 900;
const limitReached = "Your budget for this month is spent.";

const app = new App({ strict: true, outageWait: "10m" });
const models = new OpenAI({ apiKey: "unused", maxRetries: 0, timeout: 120_000 });

interface Order {
  id: string; // chosen by the page, so that a repeated request starts no second run
  topic: string;
  email: string;
}

// ---- The workflow. The provider ignores a request whose key it has seen, so every step is safe to repeat.

async function provider<T>(method: string, path: string, body?: object): Promise<T> {
  const headers = { "Content-Type": "application/json" };
  const response = await fetch(process.env.PROVIDER_URL + path, { method, headers, body: JSON.stringify(body), signal: AbortSignal.timeout(10_000) });
  if (response.status === 422) throw new PermanentError(`the provider rejected ${path}`);
  if (!response.ok) throw new Error(`${path} responded with status ${response.status}`, { cause: response });
  return (await response.json()) as T;
}

async function startPayment(notifyUrl: string, t: Context): Promise<void> {
  const payment = await provider<{ checkout_url: string }>("POST", "/payments", { key: t.id, cents: priceCents, notify_url: notifyUrl });
  await t.publish({ stage: "paying", checkout_url: payment.checkout_url });
}

async function paymentStatus(key: string): Promise<string> {
  return (await provider<{ status: string }>("GET", `/payments?key=${encodeURIComponent(key)}`)).status;
}

const refund = app.task("refund:payment", async (t, key: string) => {
  await provider("POST", "/payments/refund", { key }); // also closes an unpaid checkout
});

async function* write(t: Context, topic: string): AsyncGenerator<string> {
  const { baseURL, token, fetch } = t.proxy("openai"); // charges the run's customer
  const client = models.withOptions({ baseURL: `${baseURL}/v1`, apiKey: token, fetch });
  try {
    for await (const event of await client.responses.create({ model: "gpt-5", input: topic, max_output_tokens: 500, stream: true })) {
      if (event.type === "response.output_text.delta") yield event.delta;
      if (event.type === "response.completed") return;
    }
    throw new PermanentError("the model did not finish");
  } catch (error) {
    // Refund now, instead of waiting for next month's budget.
    if (error instanceof OpenAI.RateLimitError && error.code === "budget_spent") throw new PermanentError(limitReached);
    throw error;
  }
}

async function deliver(key: string, email: string, text: string): Promise<void> {
  await provider("POST", "/mail", { key, to: email, text });
}

const report = app.task("order:report", async (t, order: Order) => {
  await t.undo("payment", refund, t.id); // runs if anything below fails, or the run is cancelled
  const events = await t.callback("payment", (url) => startPayment(url, t));
  let status = "pending";
  while (status === "pending") {
    await t.signal(events, { timeout: "1h" });
    status = await t.step("confirm", () => paymentStatus(t.id), { identity: t.id }); // a callback proves nothing, so ask the provider
  }
  if (status !== "paid") throw new PermanentError("the payment was declined");
  await t.publish({ stage: "writing" });
  const text = await t.stream("write", () => write(t, order.topic));
  await t.publish({ stage: "delivering" });
  await t.step("deliver", () => deliver(t.id, order.email, text));
}, { lease: "10s" }); // a short lease, so that a crashed worker's runs resume soon

// ---- The web server

class HttpError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** A STAND-IN FOR SIGN-IN: it believes the browser. Return the customer of your own session instead. */
function signedIn(request: Request): string {
  const customer = request.get("X-Demo-Customer");
  if (customer !== "acme" && customer !== "globex") throw new HttpError(401, "Sign in first.");
  return customer;
}

/** The app's token reads every customer's runs, so each route that takes a run's ID needs this check. */
async function ownRun(id: string, customer: string): Promise<Handle<void>> {
  const run = report.handle(id);
  try {
    if ((await run.status()).customer === customer) return run;
  } catch (error) {
    if (!(error instanceof QuorateError && [400, 404].includes(error.status))) throw error;
  }
  throw new HttpError(404, "There is no such order.");
}

function budget(customer: string): Promise<{ exhausted: boolean; limits: { remaining: number }[] }> {
  return app.request("GET", `/v1/budgets/plans/customers/${encodeURIComponent(customer)}`);
}

const web = express().use(express.json());

web.get("/", (request, response) => {
  response.sendFile("index.html", { root: fileURLToPath(new URL(".", import.meta.url)) });
});

web.get("/account", async (request, response) => {
  const customer = signedIn(request);
  const plan = await budget(customer);
  const runs = [];
  for await (const run of app.tasks({ customer, action: "order", noParent: true }, { newest: true })) {
    runs.push({ id: run.task_id, topic: run.description, state: run.state });
    if (runs.length === 20) break;
  }
  response.json({ remaining: plan.limits[0].remaining, exhausted: plan.exhausted, runs });
});

web.post("/runs", async (request, response) => {
  const customer = signedIn(request);
  const { id, topic, email } = request.body ?? {};
  if (![id, topic, email].every((field) => typeof field === "string" && field.length > 0 && field.length <= 100)) {
    throw new HttpError(422, "The ID, topic and address each need 1 to 100 characters.");
  }
  if ((await budget(customer)).exhausted) throw new HttpError(402, limitReached);
  try {
    const run = await report.submit({ id, topic, email }, { key: `${customer}:${id}`, customer, description: topic });
    response.json({ id: run.id });
  } catch (error) {
    if (error instanceof QuorateError && error.code === "idempotency_key_reused") throw new HttpError(409, "This ID belongs to a different order.");
    throw error;
  }
});

web.post("/runs/:id/ticket", async (request, response) => {
  const run = await ownRun(request.params.id, signedIn(request));
  response.json({ url: (await run.ticket({ scope: "progress", origin: request.get("Origin") })).url });
});

web.use((error: unknown, request: Request, response: Response, next: NextFunction) => {
  if (error instanceof HttpError) response.status(error.status).json({ detail: error.message });
  else next(error);
});

const server = web.listen(Number(process.env.PORT ?? 8000), "127.0.0.1", (error) => {
  if (error) throw error;
});
try {
  await app.run({ name: "reports" }); // returns after SIGTERM, when running steps have finished
} finally {
  server.close(); // lets running requests finish
}
