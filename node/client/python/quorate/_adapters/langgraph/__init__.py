"""The parts of quorate.langgraph, which has the checkpointer QuorateSaver and the wrapper `durable`.

Files:
    thread      the checkpointer's storage: a thread's log of checkpoints and writes
    segment     one task that stores a part of that log
    calls       makes each call of a graph a step, and resumes it after a crash or an interrupt
    nodes       copies a graph, to intercept its ToolNodes
    tools       makes each call of a ToolNode a step
    state       saves and restores a graph's tool_state
    retries     stops a graph whose thread is ahead of its tool_state
    interrupts  warns about a step that an interrupt repeats
    records     serializes LangGraph's values into steps

It may import _worker and the folders below it.
"""
