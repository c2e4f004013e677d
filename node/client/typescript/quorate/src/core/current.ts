// The frame of the calling code. It is separate from frame.ts, because the transport reads it and frames use the transport.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Frame } from "../steps/frame.js";

export const current = new AsyncLocalStorage<Frame>();
