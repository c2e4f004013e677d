"""One conversation per user, with streamed replies. `chat.py` is the worker, and `chat.py USER TEXT` sends a message."""

import sys

from research import write  # yields a model's tokens

import quorate

app = quorate.App(strict=True, outage_wait="10m")


@app.task("chat:user", keyed=True, state_ttl="30d")
def chat(t: quorate.Context, history: list[str] | None) -> list[str]:
    history = (history or []) + t.signals("message", returns=str)
    t.publish(stage="answering")
    reply = t.stream("reply", write, history)
    t.publish(stage="idle")
    return [*history, reply][-100:]


if __name__ == "__main__":
    if len(sys.argv) == 1:
        app.run()
    else:
        for event in chat.send(sys.argv[1], "message", sys.argv[2]).stream():
            print("\n" if event.type in ("reset", "end") else event.text, end="", flush=True)
