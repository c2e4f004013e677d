// Exports each customer's data as a file every night, two at a time and ten a minute for one customer.

import { App, StepError } from "quorate";

const app = new App({ strict: true, outageWait: "10m" });

interface Job {
  customer: string;
  rows: number;
}

function* rows(job: Job): Generator<string> {
  yield "customer,row\n";
  for (let row = 0; row < job.rows; row++) yield `${job.customer},${row}\n`;
}

async function jobs(): Promise<Job[]> {
  const response = await fetch(`${process.env.BANK_URL}/jobs`);
  if (!response.ok) throw new Error(`the bank responded with status ${response.status}`, { cause: response });
  return ((await response.json()) as Job[]).map(({ customer, rows }) => ({ customer, rows }));
}

const exportData = app.task("export:data", (t, job: Job) => t.file("all.csv", rows(job)), { limit: { key: "customer", each: 2, rate: "10/m" } });

app.task("export:all", async (t) => {
  const files = await t.map("export", exportData, await t.step("list", jobs));
  return files.filter((file) => !(file instanceof StepError)).length;
}, { cron: "30 2 * * *", zone: "Europe/Berlin", outageWait: "10m" });

await app.run();
