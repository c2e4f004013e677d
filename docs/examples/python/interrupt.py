"""A chat whose next message cancels the unfinished reply. `interrupt.py` is the worker, and `interrupt.py USER TEXT` sends."""

import sys

import quorate

app = quorate.App(strict=True, outage_wait="10m")
Turn = tuple[str, str]  # the role and the text
THINKING = "3s"  # stands for a model call


@app.task("generate:reply")
def generate(t: quorate.Context, history: list[Turn]) -> str:
    t.sleep("think", THINKING)
    return "You said: " + ", ".join(text for role, text in history if role == "user")


@app.task("interrupt:user", keyed=True)
def chat(t: quorate.Context, history: list[Turn] | None) -> list[Turn]:
    history = history or []
    if not history or history[-1][0] == "assistant":
        history += [("user", text) for text in t.signals("message", returns=str)]
    winner, text = t.first("next", reply=lambda: t.call("reply", generate, history), newer=lambda: t.signal("message"))
    if winner == "newer":
        t.continue_with([*history, ("user", text)])  # cancels the child
    return [*history, ("assistant", text)]


if __name__ == "__main__":
    if len(sys.argv) == 1:
        app.run()
    else:
        print(chat.send(sys.argv[1], "message", sys.argv[2]).result()[-1][1])
