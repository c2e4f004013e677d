"""The parts of quorate.openai_agents, which copies an agent and wraps its model, tools, hooks and session.

Files:
    model      makes each model call a step
    tool       makes each call of a function, MCP or agent tool a step
    session    reads and writes the conversation's session in steps
    steps      names the steps of concurrent runs
    questions  names the questions inside an agent tool

It may import _worker and the folders below it.
"""
