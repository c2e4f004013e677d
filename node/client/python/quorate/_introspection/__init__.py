"""All code that reads frames, bytecode, closures or source text, or patches a library. Each piece infers a fact that a program
has not stated. Released programs depend on that, so the pieces stay, but add no case to them: ask the program for the fact.
docs/reference/introspection.md describes them for users.

Files:
    closures           reads a step function's captured variables and bytecode, because `lambda: read(url)` has no arguments
                       that tell its calls apart. Explicit form: arguments, or identity=.
    type_hints         evaluates annotations, to convert inputs and values. Explicit form: returns=.
    code_digest        hashes the program's source files, to tell whether other code has saved a step. Explicit form: the
                       worker's version, which is hashed with them.
    tracebacks         reads where an error was raised, because sockets, asyncio and alarms all raise a plain TimeoutError.
                       Explicit form: is_outage=. It also removes the SDK's frames from a saved traceback.
    threads            wraps Thread.start and ThreadPoolExecutor.submit, because a thread does not inherit its enclosing step.
                       Explicit form: t.map.
    lineage            wraps the task factory and finds a pool job's frame, to tell whether two uses of a step name are
                       ordered. Explicit form: distinct names, or t.map.
    event_loop         reads asyncio's timers and ready queue, because a suspension would lose a pending timeout, and a replay
                       must keep a race's winner. Explicit form: timeout=, or t.first.
    process_exit       registers a private exit hook, because Python waits for a hung handler's threads. Explicit form:
                       timeouts on blocking calls.
    mcp_client         wraps the MCP client, whose background task hides which step has sent a request. The client has no hook
                       for that, so there is no explicit form.
    mcp_errors         reads the error of that background task, which would otherwise be a bare cancellation. No explicit
                       form.
    objects            decides which objects are the application's data, by the caller's stack and each class's package, and
                       reads their members. Explicit form: tool_state=, which needs no stack.
    agents_captures    searches closures and the stack for the variables that an OpenAI agent's tools change, so that a replay
                       restores them. Explicit form: tool_state=.
    agents_shared      searches for caches and pools that all tasks share, which that replay must skip. Explicit form:
                       tool_state=.
    private_members    checks a framework's version and private members, so that an update which removes one fails clearly.
    agents_members     lists those of the OpenAI Agents SDK, and wraps its default runner, so that a run inside a tool or a
                       guardrail saves steps. Explicit form: openai_agents.run in the tool.
    langgraph_members  replaces the counters in LangGraph's scratchpad, so that a skipped tool call's answers do not go to the
                       next call. No explicit form.

It may import _core, and gets anything else as an argument. check_introspection.py keeps such code out of the other folders.
"""
