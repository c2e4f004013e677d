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
    "agent_tool_steps": "j k yes l",
    "guardrail": "i yes",
    "client": "connected yes connected",
}


class Workers(checkout.Case):
    def test_checkout(self):
        self.check_checkout("checkout_agents.py")

    def test_released_programs_resume_on_this_sdk(self):
        def start(sdk):
            env = os.environ | {"PYTHONPATH": sdk}
            return self.start_worker("released_agents.py", target, env=env, stdout=subprocess.PIPE, text=True)

        def stop(worker):
            worker.terminate()
            return worker.communicate(timeout=checkout.TIMEOUT)[0].split()

        target = uuid.uuid4().hex
        task = quorate.App().remote(f"released:{target}")
        sdks = [*os.environ["QUORATE_RELEASED_SDKS"].split(os.pathsep), os.environ["PYTHONPATH"]]
        runs = []
        notes = []
        for sdk in sdks:
            handles = {program: task.submit(program) for program in RELEASED_RESULTS}
            worker = start(sdk)
            runs += [(sdk, program, handle, self.question(handle)) for program, handle in handles.items()]
            self.assertEqual(self.question(handles["agent_tool"]).name, "tool/c00/ok", sdk)
            notes += stop(worker)
        worker = start(sdks[-1])
        for _, _, handle, question in runs:
            handle.answer(question.name, "yes")
        for sdk, program, handle, _ in runs:
            self.assertEqual(self.question(handle).name, "end", (sdk, program))
            handle.answer("end", "yes")
        for sdk, program, handle, _ in runs:
            self.assertEqual(handle.result(checkout.TIMEOUT), RELEASED_RESULTS[program], (sdk, program))
        self.assertEqual(sorted(notes + stop(worker)), sorted("abcdefghijkl" * len(sdks)))
