// The timers with which the SDK schedules its own work. A test's fake timers would stop that work, so these are taken
// from node:timers at the import. Time limits use the global timers instead, so that a test can let them pass.
//
// Fake timers may also be active at the import, and end later. While the global timers are other functions than the
// imported ones, a call is therefore scheduled with both, and the first one runs it.

import timers from "node:timers";

type Timers = Pick<typeof timers, "clearImmediate" | "clearTimeout" | "setImmediate" | "setTimeout">;
export type Cancel = () => void;

const imported: Timers = { ...timers };

function schedule(call: () => void, start: (source: Timers, call: () => void) => Cancel): Cancel {
  const { clearImmediate = imported.clearImmediate, setImmediate = imported.setImmediate, clearTimeout, setTimeout } = globalThis; // jsdom lacks the first two
  if (setImmediate === imported.setImmediate && setTimeout === imported.setTimeout) return start(imported, call);
  const cancel = (): void => cancels.forEach((each) => each());
  const first = (): void => {
    cancel();
    call();
  };
  const cancels = [start(imported, first), start({ clearImmediate, clearTimeout, setImmediate, setTimeout }, first)];
  return cancel;
}

export function setImmediate(call: (nothing: void) => void): void {
  schedule(call, ({ clearImmediate, setImmediate }, run) => {
    const immediate = setImmediate(run);
    return () => clearImmediate(immediate);
  });
}

export function setTimeout(call: () => void, ms: number): Cancel {
  return schedule(call, ({ clearTimeout, setTimeout }, run) => {
    const timer = setTimeout(run, ms);
    return () => clearTimeout(timer);
  });
}

export function clearTimeout(cancel: Cancel | undefined): void {
  cancel?.();
}
