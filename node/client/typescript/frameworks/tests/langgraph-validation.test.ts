// LangGraph's public test suite for checkpointers.

import { deltaChannelHistoryTests, validate } from "@langchain/langgraph-checkpoint-validation";
import { App } from "quorate";
import { QuorateSaver } from "quorate/langgraph";
import { unique } from "./helpers.ts";

const app = new App();
const initializer = { checkpointerName: "quorate", createCheckpointer: () => new QuorateSaver(app, { name: unique() }) };

validate(initializer);
deltaChannelHistoryTests(initializer);
