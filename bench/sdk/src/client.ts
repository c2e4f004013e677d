// A client process, timed between the two marks that it prints.

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";

export class Client {
  private readonly child;
  private readonly closed: Promise<unknown>;
  private errors = "";

  constructor([program, ...args]: string[], env: NodeJS.ProcessEnv) {
    this.child = spawn(program, args, { env, detached: true }); // its own group, which includes a pool's processes
    this.child.on("error", (error) => { this.errors += error.message; });
    this.child.stderr.on("data", (text) => { this.errors = (this.errors + text).slice(-2000); });
    this.closed = new Promise((resolve) => this.child.on("close", resolve));
  }

  async measure(): Promise<{ seconds: number; cpuSeconds: number }> {
    let first;
    for await (const line of createInterface(this.child.stdout)) {
      if (!line.startsWith("mark ")) continue;
      const [, seconds, cpuSeconds] = line.split(" ").map(Number);
      if (first) return { seconds: seconds - first.seconds, cpuSeconds: cpuSeconds - first.cpuSeconds };
      first = { seconds, cpuSeconds };
    }
    await this.closed;
    throw new Error(`${this.child.spawnargs.join(" ")} ended before its last task:\n${this.errors}`);
  }

  async kill(): Promise<void> {
    this.child.stdout.resume();
    try {
      if (this.child.pid) process.kill(-this.child.pid, "SIGKILL");
    } catch {
      // the group has exited
    }
    await this.closed;
  }
}
