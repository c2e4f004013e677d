// Reads the proxy's reason for not running an MCP tool, which the OpenAI Agents SDK drops from the tool's result.

const watched = new WeakSet<object>();

/** It changes the server itself, because the framework caches tools that are bound to it. */
export function watchServer(server: object, checkToolResult: (result: unknown) => Promise<unknown>): void {
  if (watched.has(server)) return;
  watched.add(server);
  for (const name of ["callTool", "callToolResult"]) {
    const call: unknown = Reflect.get(server, name);
    if (typeof call === "function") Reflect.set(server, name, async (...args: unknown[]) => checkToolResult(await call.apply(server, args)));
  }
}
