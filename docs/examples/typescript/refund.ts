// A model judges a refund, a person approves it, and a bank without idempotency keys pays it once.

import { App, type Verdict } from "quorate";

const app = new App({ strict: true, outageWait: "10m" });

interface Order {
  id: string;
  cents: number;
}

async function json<T>(response: Response): Promise<T> {
  if (!response.ok) throw new Error(`${response.url} responded with status ${response.status}`, { cause: response });
  return (await response.json()) as T;
}

async function post<T>(url: string, body: object): Promise<T> {
  return json(await fetch(url, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) }));
}

async function judge(order: Order): Promise<boolean> {
  return (await post<{ text: string }>(`${process.env.MODEL_URL}/complete`, { prompt: `judge: ${order.id}` })).text === "approve";
}

async function sendRefund(order: Order): Promise<string> {
  return (await post<{ receipt: string }>(`${process.env.BANK_URL}/refunds`, { order: order.id, cents: order.cents })).receipt;
}

async function findRefund(order: Order): Promise<Verdict<string>> {
  const response = await fetch(`${process.env.BANK_URL}/refunds/${encodeURIComponent(order.id)}`);
  return response.status === 404 ? false : { happened: true, result: (await json<{ receipt: string }>(response)).receipt };
}

const pay = app.effect("pay:refund", sendRefund, { verify: findRefund, approvers: 1 });

app.task("refund:order", async (t, order: Order) => {
  if (!(await t.step("judge", () => judge(order)))) return null;
  return t.call("pay", pay, order, { key: order.id });
});

await app.run();
