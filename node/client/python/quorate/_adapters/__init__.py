"""Runs agent frameworks in steps. Each has a public module at the top, and `import quorate` loads none of them.

Files:
    openai_agents/  the OpenAI Agents SDK
    langgraph/      LangGraph

What the adapters share is in _steps/tool_state. The checks of a framework's private members are in _introspection.

An adapter may import _worker and the folders below it, but neither _memory nor another adapter.
"""
