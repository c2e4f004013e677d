// The worker of TestKills; see worker.py.

import { App } from "quorate";

const app = new App();

function request(path: string, body?: object): Promise<Response> {
  return fetch(`${process.env.BANK_URL}${path}`, { method: body ? "POST" : "GET", body: JSON.stringify(body), headers: { Language: "typescript" } });
}

const receiptOf = async (response: Response): Promise<string> => ((await response.json()) as { receipt: string }).receipt;

const pay = app.effect("pay:order", async (_t, order: string) => receiptOf(await request("/refunds", { order })), {
  async verify(_t, order) {
    const response = await request(`/refunds/${order}`);
    return response.ok ? { happened: true, result: await receiptOf(response) } : false;
  },
  retries: 100, retryDelay: 50, lease: "10s",
});
app.task("tick:second", () => null);

app.task("ship:order", async (t, order: string) => {
  async function work(name: string, step: string): Promise<void> {
    const report = { task: t.id, step, epoch: t.epoch };
    const value = await t.step(name, async () => (await request("/run", report)).json());
    await (await request("/returned", { ...report, value })).text();
  }
  for (const step of ["pack", "pack~2", "pack~3"]) await work("pack", step);
  const receipt = await t.call("pay", pay, order, { key: order });
  await work("label", "label");
  await t.sleep("wait", 1500);
  await work("send", "send");
  return receipt;
});

await app.run({ slots: 2 });
