import { execFile, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { promisify } from "node:util";
import { App, type Context, type Handle, type TaskOptions } from "quorate";
import { expect, type TestContext, vi } from "vitest";

export const quiet = { warn() {} };

export function unique(): string {
  return randomUUID().slice(0, 8);
}

/** Waits until the assertion holds. */
export function eventually(assertion: () => unknown): Promise<unknown> {
  return vi.waitFor(assertion, { timeout: 300_000, interval: 50 });
}

/** Runs the CLI as an administrator. */
export async function admin(...args: string[]): Promise<string> {
  return (await promisify(execFile)(process.env.QUORATE_BINARY!, [...args, "--api", process.env.ADMIN_SOCKET!], { env: { HOME: "/nonexistent" } })).stdout;
}

/** Runs a worker in this process until the test ends. */
export function work(test: TestContext, app: App, drain = "5s"): () => Promise<void> {
  const stopping = new AbortController();
  const running = app.run({ signal: stopping.signal, drain });
  const stop = () => (stopping.abort(), running);
  test.onTestFinished(stop);
  return stop;
}

/** Runs the handler as a new task. */
export function perform<Out>(test: TestContext, handler: (t: Context) => Promise<Out>, options: TaskOptions = {}, app = new App({ logger: quiet, strict: true })): Promise<Handle<Out>> {
  const task = app.task(`test:${unique()}`, handler, { retries: 0, retryDelay: 1, ...options });
  work(test, app);
  return task.submit();
}

/** Runs the handler in two attempts of one task, and returns both results as they were in memory. */
export async function replayed<Out>(test: TestContext, handler: (t: Context) => Promise<Out>) {
  const results: Out[] = [];
  const handle = await perform(test, async (t) => {
    results.push(await handler(t));
    if (results.length === 1) throw new Error("replay");
  }, { retries: 1 });
  await handle.result();
  return { first: results[0], replay: results[1], handle, names: await stepNames(handle) };
}

/** Returns a tool's function that books a room, and the app that has its undo task. */
export function hotel(): { app: App; books: string[]; book(t: Context): Promise<number> } {
  const app = new App({ logger: quiet, strict: true });
  const books: string[] = [];
  const cancel = app.task(`cancel:${unique()}`, () => books.push("cancelled"));
  return { app, books, book: (t) => t.undo("book", cancel).then(() => books.push("booked")) };
}

export async function stepNames(handle: Handle<unknown>): Promise<string[]> {
  return (await handle.steps()).map((step) => step.name).sort();
}

/** Waits until the task has given up its lease to wait for the step. */
export async function suspendedOn(handle: Handle<unknown>, name: string): Promise<void> {
  await eventually(async () => expect((await stepNames(handle)).includes(name) && (await handle.status()).state).toBe("submitted"));
}

/** Follows a task's token stream. `texts` has each step's text as a reader would show it. */
export function follow(handle: Handle<unknown>) {
  const texts: Record<string, string> = {};
  const ended = (async () => {
    for await (const event of handle.stream()) {
      if (event.type === "text") texts[event.step] = (texts[event.step] ?? "") + event.text;
      if (event.type === "reset") delete texts[event.step];
    }
    return texts;
  })();
  ended.catch(() => {}); // the test awaits it
  return { texts, ended };
}

/** Runs an example in another process until the test ends. */
export function example(test: TestContext, name: string, env: Record<string, string>, ...args: string[]) {
  const child = spawn(process.execPath, [`examples/${name}.ts`, ...args], { env: { ...process.env, ...env }, stdio: ["ignore", "pipe", "inherit"] });
  let output = "";
  child.stdout.on("data", (data) => (output += data));
  const exited = once(child, "close").then(() => output);
  const kill = async () => {
    child.kill("SIGKILL");
    await exited;
  };
  test.onTestFinished(kill);
  return { kill, exited };
}
