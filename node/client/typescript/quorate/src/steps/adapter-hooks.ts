// Where the framework adapters extend handlers and steps. The hooks are unset until an adapter is imported.

import type { Frame, StepCode } from "./frame.js";

export const adapterHooks: {
  beforeHandler?(handler: object): void;
  /** Precedes a saved step, in the caller's stack. Its result is called before the caller gets the outcome. */
  beforeSkip?(frame: Frame, step: string, code: StepCode): (() => void) | undefined;
} = {};
