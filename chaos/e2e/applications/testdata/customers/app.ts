// The application of docs/govern/customers.md; see app.py.

import { App, type Context, PermanentError } from "quorate";

const app = new App();

async function ask(t: Context, input: string): Promise<string> {
  const { baseURL, fetch } = t.proxy("openai");
  const response = await fetch(`${baseURL}/v1/responses`, { method: "POST", body: JSON.stringify({ model: "gpt-5", input }) });
  const body = await response.json() as { code?: string };
  if (body.code === "budget_spent") throw new PermanentError("your plan's limit is reached");
  if (!response.ok) throw new Error(JSON.stringify(body), { cause: response });
  return "Because.";
}

const answer = app.task("answer:question", (t, question: string) => t.step("answer", () => ask(t, question)));

const chat = app.task("chat:user", async (t) => {
  const question = await t.signal<string>("message");
  return t.step("answer", () => ask(t, question));
}, { keyed: true });

const report = app.task<string, string>("report:usage", (t) => t.customer);

app.task("report:all", (t, customers: string[]) => {
  return t.map("reports", report, customers, { customer: (customer) => customer });
}, { cron: "@yearly", customer: "scheduled" });

async function serve(operation: string, customer: string, question: string): Promise<unknown> {
  if (operation === "submit") {
    const run = await answer.submit(question, { customer });
    const runs = app.tasks({ customer, noParent: true }, { newest: true });
    const ids = [run.id];
    for await (const each of runs) ids.push(each.task_id);
    return ids;
  }
  if (operation === "chat") return (await (await chat.send(customer, "message", question, { customer })).run()).id;
  if (operation === "plan") {
    const plan = await app.request("GET", `/v1/budgets/plans/customers/${encodeURIComponent(customer)}`);
    return plan;
  }
  const body = JSON.stringify({ model: "gpt-5", input: question });
  const { baseURL, fetch } = app.proxy("openai");
  const response = await fetch(`${baseURL}/v1/responses`, { method: "POST", body, headers: { "X-Quorate-Customer": customer } });
  return response.json();
}

const [operation, customer] = process.argv.slice(2);
if (operation) console.log(JSON.stringify(await serve(operation, customer, "Why?")));
else await app.run();
