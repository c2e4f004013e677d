// Quorate's TypeScript SDK with its default settings.

import { App } from "quorate";
import { handle, type Input, mode, port, slots, submitAll } from "./load.ts";

const app = new App({ api: `http://127.0.0.1:${port}` });
const task = app.task("bench:empty", async (_, input: Input) => handle(input));
if (mode === "submit") await submitAll((input) => task.submit(input));
else await app.run({ slots });
