// The timers with which the SDK schedules its own work. A test's fake timers would stop that work, so these are taken
// from node:timers at the import. Time limits use the global timers instead, so that a test can let them pass.

import timers from "node:timers";

export const { clearTimeout, setImmediate, setTimeout } = timers;
