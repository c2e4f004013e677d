"""A handler's task takes on the sensitive classes of the results that its threads read."""

from concurrent.futures import ThreadPoolExecutor

import harness
from test_steps import TIMEOUT

from quorate import Context


class OnCluster(harness.OnCluster):
    def test_a_read_on_a_thread_passes_on_the_class(self) -> None:
        look = self.task("look", lambda t: "Ann has flu", data_class="special_category")

        def handler(t: Context) -> None:
            with ThreadPoolExecutor() as pool:
                pool.submit(record.result, TIMEOUT).result()

        reader = self.task("read", handler)
        record = look.submit()
        self.start(reader)
        self.outcome()
        self.assertIn("special_category", str(self.flow.status()["provenance"]))
