"""The OpenAI Agents SDK in worker processes. QUORATE_RELEASED_SDKS lists the directories of released SDKs, like PATH."""

import os
import subprocess
import uuid

import checkout

import quorate

RELEASED_RESULTS = {
    "sequence": "ab yes cd",
    "map": "e f yes",
    "varying": "g yes",
    "last_agent": "h yes",
    "agent_tool": "yes",
    "guardrail": "i yes",
    "client": "connected yes connected",
}


class Workers(checkout.Case):
    def test_checkout(self):
        self.check_checkout("checkout_agents.py")

    def test_released_programs_resume_on_this_sdk(self):
        for sdk in [*os.environ["QUORATE_RELEASED_SDKS"].split(os.pathsep), os.environ["PYTHONPATH"]]:
            with self.subTest(sdk):
                self.check_upgrade(sdk, os.environ["PYTHONPATH"])

    def check_upgrade(self, old_sdk, new_sdk):
        def start(sdk):
            env = os.environ | {"PYTHONPATH": sdk}
            return self.start_worker("released_agents.py", target, env=env, stdout=subprocess.PIPE, text=True)

        def stop(worker):
            worker.terminate()
            return worker.communicate(timeout=checkout.TIMEOUT)[0].split()

        target = uuid.uuid4().hex
        task = quorate.App().remote(f"released:{target}")
        handles = {program: task.submit(program) for program in RELEASED_RESULTS}
        worker = start(old_sdk)
        questions = [(handle, self.question(handle)) for handle in handles.values()]
        notes = stop(worker)
        worker = start(new_sdk)
        for handle, question in questions:
            handle.answer(question.name, "yes")
        for program, handle in handles.items():
            self.assertEqual(self.question(handle).name, "end", program)
            handle.answer("end", "yes")
        self.assertEqual({program: handle.result(checkout.TIMEOUT) for program, handle in handles.items()}, RELEASED_RESULTS)
        self.assertEqual("".join(sorted(notes + stop(worker))), "abcdefghi")
