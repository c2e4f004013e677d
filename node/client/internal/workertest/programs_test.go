//go:build e2e

package workertest_test

// Both programs call the bank at the URL in a task's input. The task's action selects how
// the handler behaves, and "check" is the verify hook.

const pythonProgram = `
import asyncio, json, sys, time, urllib.request
sys.path.insert(0, "../../python")
import quorate_worker as q

def get(url, timeout=60):
    with urllib.request.urlopen(url, timeout=timeout) as response:
        return json.load(response)

async def pay_later(bank):
    await asyncio.sleep(0)
    return get(bank + "/pay")

async def wait_async(bank):
    get(bank + "/started")
    try:
        await asyncio.sleep(999)
    finally:
        get(bank + "/stopped")

def skip_half(task):
    """Advances the worker's clock by half of the lease, and returns the new time."""
    clock = time.monotonic
    time.monotonic = lambda: clock() + task["lease_seconds"] / 2
    return time.monotonic()

def outlast_lease(task, bank):
    get(bank + "/started?held")
    for _ in range(2):
        now = skip_half(task)
        while task._renewed < now:
            task.sleep(0.01)
    task.check()
    receipt = get(bank + "/pay")
    skip_half(task)  # a renewal is due while the outcome is unacknowledged
    return receipt

def handle(task):
    action, bank = task["action"], task.get("input")
    if action == "check":
        return get(task["context"]["input"] + "/check")
    if get(bank + "/call") > 1:
        return get(bank + "/pay")
    if action in ("late", "never"):
        return get(bank + "/pay?" + action, 1)
    if action == "inflight":
        return get(bank + "/pay?never")
    if action == "async":
        return pay_later(bank)
    if action == "generator":
        return (get(bank + "/pay") for _ in [1])
    if action == "unawaited":
        return {"receipt": pay_later(bank)}
    if action == "returned":
        return q.NotDoneError()
    if action == "returnedodd":
        return q.Cancelled()
    if action == "group":
        raise BaseExceptionGroup("tasks", [q.Cancelled()]) if sys.version_info >= (3, 11) else KeyError()
    if action == "hang":
        time.sleep(999)
    if action == "waitasync":
        return wait_async(bank)
    if action == "wait":
        get(bank + "/started")
        while not task.cancelled:
            time.sleep(0.01)
        return get(bank + "/stopped")
    if action == "long":
        return outlast_lease(task, bank)
    raise {"failed": q.FailedError(), "permanent": q.PermanentError(), "notdone": q.NotDoneError(),
           "defer": q.ReleaseError(after=0.3, not_done=True)}.get(action, KeyError())

q.Worker(sys.argv[1], sys.argv[2], ["*:" + sys.argv[3]], handle).run()
`

const typescriptProgram = `
import { setTimeout as sleep } from "node:timers/promises";
const [, module, url, agentId, target] = process.argv;
const q = await import(module);
const get = async (url, signal) => (await fetch(url, { signal })).json();

// Advances the worker's clock by half of the lease, which is an hour.
function skipHalf() {
  const clock = performance.now.bind(performance);
  performance.now = () => clock() + 1800_000;
}

async function outlastLease(task, bank) {
  const send = fetch;
  let renewed = -Infinity;
  globalThis.fetch = async (url, options) => {
    const sent = performance.now();
    const response = await send(url, options);
    if (url.endsWith("/renew") && response.ok) renewed = Math.max(renewed, sent);
    return response;
  };
  await get(bank + "/started?held");
  for (let i = 0; i < 2; i++) {
    skipHalf();
    const now = performance.now();
    while (renewed < now) await sleep(10);
  }
  task.signal.throwIfAborted();
  const receipt = await get(bank + "/pay");
  skipHalf(); // a renewal is due while the outcome is unacknowledged
  return receipt;
}

async function handler(task) {
  const bank = task.input;
  if (task.action === "check") return get(task.context.input + "/check");
  if (await get(bank + "/call") > 1) return get(bank + "/pay");
  switch (task.action) {
    case "late": case "never": return get(bank + "/pay?" + task.action, AbortSignal.timeout(1000));
    case "inflight": return get(bank + "/pay?never", task.signal);
    case "async": return get(bank + "/pay");
    case "generator": return (async function* () { yield get(bank + "/pay"); })();
    case "unawaited": return { receipt: new Promise(() => {}) };
    case "returned": return new q.NotDoneError("returned");
    case "returnedodd": return (await import("node:vm")).runInNewContext("new Error('from another realm')");
    case "group": throw new AggregateError([]);
    case "hang": return new Promise(() => {});
    case "block": {
      const { signal } = task;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000);
      return signal.aborted ? "gave up" : get(bank + "/pay");
    }
    case "wait": case "waitasync":
      await get(bank + "/started");
      await sleep(999_000, null, { signal: task.signal }).catch(() => {});
      return get(bank + "/stopped");
    case "long": return outlastLease(task, bank);
  }
  throw { failed: new q.FailedError(), permanent: new q.PermanentError(), notdone: new q.NotDoneError(),
    defer: new q.ReleaseError("later", { afterMs: 300, notDone: true }) }[task.action] ?? new TypeError();
}
const worker = new q.Worker({ urls: [url], agentId, capabilities: ["*:" + target], handler, drainMs: 50, log: console.log });
process.once("SIGTERM", () => worker.stop());
await worker.run();
`
