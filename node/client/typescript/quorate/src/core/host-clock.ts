// Measures the time that the monotonic clock has missed, because it stops while the host is suspended.
//
// A suspend makes the system clock jump against the monotonic clock, but so does setting the clock. The uptime tells the
// two apart. It is slow to read, so it is read only after a jump.

import os from "node:os";

const minJumpMs = 100; // a smaller difference may be a delay between two readings
const uptimeResolutionMs = process.platform === "linux" ? 10 : 1000;

/** Totals since the process started. They never decrease. */
export interface Skipped {
  /** Includes forward steps of the system clock, which are all that a paused virtual machine shows. */
  readonly possibleMs: number;
  /** The part that was a suspend. */
  readonly certainMs: number;
}

/** Returns bounds on how far the uptime is ahead of the monotonic clock. */
function uptimeOffset(): { min: number; max: number } {
  try {
    const before = performance.now();
    const uptimeMs = os.uptime() * 1000;
    return { min: uptimeMs - performance.now(), max: uptimeMs + uptimeResolutionMs - before };
  } catch { // some sandboxes deny it
    return { min: -Infinity, max: Infinity };
  }
}

let lastSystem = Date.now() - performance.now();
let lastUptime = uptimeOffset();
let total: Skipped = { possibleMs: 0, certainMs: 0 };

export function skipped(): Skipped {
  const system = Date.now() - performance.now();
  if (Math.abs(system - lastSystem) < minJumpMs) return total;
  const uptime = uptimeOffset();
  const suspendedMs = Math.max(uptime.min - lastUptime.max, 0);
  total = { possibleMs: total.possibleMs + Math.max(system - lastSystem, suspendedMs), certainMs: total.certainMs + suspendedMs };
  lastSystem = system;
  lastUptime = uptime;
  return total;
}
