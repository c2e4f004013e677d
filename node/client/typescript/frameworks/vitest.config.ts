import { defineConfig } from "vitest/config";

const timeoutMs = 600_000; // tests wait for events, so this matters only on a failure

export default defineConfig({
  test: {
    include: ["tests/*.test.ts"],
    globals: true, // for LangGraph's validation suite
    globalSetup: "tests/cluster.ts",
    maxWorkers: 2,
    maxConcurrency: 8,
    testTimeout: timeoutMs,
    hookTimeout: timeoutMs,
    env: { OPENAI_AGENTS_DISABLE_TRACING: "1", LANGSMITH_TRACING: "false", LANGCHAIN_TRACING_V2: "false" },
  },
});
