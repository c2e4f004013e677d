"""Tools' state in worker processes. The last directory of QUORATE_RELEASED_SDKS that fits is the released SDK."""

import os
import subprocess
import time
import uuid
from collections import Counter
from pathlib import Path
from typing import Any

import checkout
import state_programs

import quorate

RESULTS = {"context": [["tea", "jam"], []], "captured": [[], ["tea", "jam"]]}


def sdk_without_the_option() -> str:
    """Returns the latest release that restores tools' changes, but has no tool_state."""
    packages = [Path(sdk, "quorate") for sdk in os.environ["QUORATE_RELEASED_SDKS"].split(os.pathsep)]
    searching = [package for package in packages if (package / "_agents_captures.py").exists()]
    return str([package for package in searching if not (package / "_tool_state.py").exists()][-1].parent)


class Workers(checkout.Case):
    def stop(self, worker: subprocess.Popen[str]) -> None:
        worker.terminate()
        worker.wait(checkout.TIMEOUT)

    def test_a_cart_survives_a_kill_and_a_wait(self) -> None:
        def start(stdin: int) -> Any:
            return self.start_worker("state_programs.py", target, stdin=stdin, stdout=subprocess.PIPE, text=True)

        target = uuid.uuid4().hex
        handles = [quorate.App().remote(f"cart:{target}").submit(form, lease="10s") for form in state_programs.FORMS]
        worker = start(subprocess.PIPE)
        bought = Counter(worker.stdout.readline().strip() for _ in range(3 * len(handles)))
        worker.kill()
        worker = start(subprocess.DEVNULL)
        for handle in handles:
            handle.answer(self.question(handle).name, "yes")
        self.assertEqual([handle.result(checkout.TIMEOUT) for handle in handles], [["jam", "milk", "tea"]] * len(handles))
        self.stop(worker)
        bought.update(worker.stdout.read().split())
        self.assertEqual(bought, {"tea": len(handles), "jam": len(handles), "milk": 2 * len(handles)})

    def test_tasks_move_between_sdks(self) -> None:
        old = (sdk_without_the_option(),)
        new = (os.environ["PYTHONPATH"],)
        named = (*new, "named")
        cases = [  # the first worker, the second, and the error of the program with a captured variable
            (old, new, None),
            (new, old, None),
            (old, named, "step_differs.*captured variable captured"),
            (named, old, "step_differs.*tool_state"),
        ]
        for first, second, error in cases:
            with self.subTest(first=first, second=second):
                handles = self.move(first, second)
                self.assertEqual(handles["context"].result(checkout.TIMEOUT), RESULTS["context"])
                if error:
                    self.assertRegex(self.unreadable(handles["captured"]), error)
                else:
                    self.assertEqual(handles["captured"].result(checkout.TIMEOUT), RESULTS["captured"])

    def unreadable(self, handle: Any) -> str:
        """Returns the error with which a task waits for a worker whose code matches its steps."""
        deadline = time.monotonic() + checkout.TIMEOUT
        while (status := handle.status()).get("cause_code") != "unreadable":
            self.assertNotIn("completed_at", status)
            self.assertLess(time.monotonic(), deadline, status)
            time.sleep(checkout.POLL_SECONDS)
        return str(status["error"])

    def move(self, first: tuple[str, ...], second: tuple[str, ...]) -> dict[str, Any]:
        """Runs each program up to its question on one worker, and answers once another worker has replaced it."""

        def start(sdk: str, *argv: str) -> Any:
            return self.start_worker("mixed_agents.py", target, *argv, env=os.environ | {"PYTHONPATH": sdk})

        target = uuid.uuid4().hex
        handles = {program: quorate.App().remote(f"mixed:{target}").submit(program) for program in RESULTS}
        worker = start(*first)
        questions = [(handle, self.question(handle)) for handle in handles.values()]
        self.stop(worker)
        start(*second)
        for handle, question in questions:
            handle.answer(question.name, "yes")
        return handles
