"""A Quorate worker over HTTP/JSON, with the standard library alone.

    from quorate_worker import Worker

    def vet(task):                      # task: a dict with input, epoch, attempt, ...
        return {"findings": []}         # becomes the result; may be "async def"

    Worker(["http://127.0.0.1:7700"], "py-1", ["vet:go"], vet).run()

It is given one node's URL or several and learns the others from them; when one
does not answer it goes on at the next with the task that it holds. The lease of
a task is renewed while its handler runs, through another node each time: when
one dies, there is one that knows who holds the task. A handler that changes
something outside should pass task["epoch"] along as a fencing token.

An uncaught exception means that the effect may have happened. To say more, raise
FailedError, PermanentError, NotDoneError or ReleaseError. A long handler calls
task.check() before each step, to learn that it must stop; see Task.

No task ends the worker. One that was cancelled or given to somebody else
meanwhile is dropped; a result that is not JSON (NaN and infinity are not), or
that no node takes, fails its task for good. Only a task of exactly_once
completes then, with a result that says so: it has happened. What failed, and
what was dropped, is told to the logger "quorate".
"""
import asyncio
import builtins
import concurrent.futures
import contextvars
import functools
import http.client
import inspect
import json
import logging
import math
import os
import queue
import re
import signal
import sys
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
import uuid

ANSWER_SECONDS = 10  # how long a node may take to answer
LAST_SECONDS = 10  # after stop, for what no node has answered yet
WARN_SECONDS = 30  # between repeated warnings about one node
TOKEN_FILE_SECONDS = 120  # for a refused token's replacement; Kubernetes updates a mounted Secret late
MAX_NODES = 64
MAX_RESULT_BYTES = 8 << 20  # no node takes a larger one
MAX_ERROR_CHARS = 4096  # of an error's text, whose end is kept
MAX_RESETS = 10  # in a row, before what is sent is taken to be what the nodes hang up on
RENEW_SECONDS = 1  # at most between renewals, which also detect a cancellation
USABLE_LEASE = 0.9  # the rest of a lease is a margin for clock drift
ABANDON_SECONDS = 0.5  # past the time limit, the worker continues without the handler
SIGTERM_SECONDS = 1  # the default drain after SIGTERM
MAX_DELAY_SECONDS = 365 * 24 * 3600
STOPPED = "the agent was stopped"
EXCEPTION_GROUP = getattr(builtins, "BaseExceptionGroup", Exception)  # asyncio.TaskGroup wraps Cancelled in one
NODES_HEADER = "X-Quorate-Nodes"
WORKER_ROUTE = re.compile(r"/v1/(leases|handoff(/[^/]+)?|tasks/\w+/(start|renew|complete|fail|release))")
NODE_FIELDS = frozenset(("task_id", "tasks", "epoch", "handoff_id"))  # on those routes, a proxy's page has none of them

log = logging.getLogger("quorate")


class Refused(Exception):
    """The node refused a request; .problem says where, why and what to do."""

    def __init__(self, problem):
        super().__init__("L%s %s: %s" % (problem.get("layer"), problem.get("code"), problem.get("detail")))
        self.problem = problem


class FailedError(Exception):
    """Fails the attempt. An exactly_once task is verified or rolled back instead."""


class PermanentError(FailedError):
    """Fails the task: another attempt would not help."""


class NotDoneError(FailedError):
    """Fails the attempt, and states that the effect did not happen and cannot happen later."""


class InDoubtError(Exception):
    """States that the effect may have happened. Any uncaught exception means the same."""


class ReleaseError(Exception):
    """Gives the task back without using an attempt, for at least `after` seconds.
    An exactly_once task is verified first, unless not_done is true."""

    def __init__(self, reason="the task was released", *, after=0, not_done=False):
        super().__init__(reason)
        self.after, self.not_done = min(max(0.001, float(after)), MAX_DELAY_SECONDS), bool(not_done)  # 0 would fail best_effort


class Cancelled(BaseException):
    """The handler must stop. Like asyncio's, it passes through "except Exception"."""


def _clock_offsets() -> "tuple[float, float]":
    """Return how far the system clock and the uptime are ahead of the monotonic clock, which stops during a suspend."""
    now = time.monotonic()
    if sys.platform == "linux":
        uptime = time.clock_gettime(time.CLOCK_BOOTTIME)
    elif sys.platform == "darwin":
        uptime = time.clock_gettime(time.CLOCK_MONOTONIC_RAW)
    else:
        uptime = now
    return time.time() - now, uptime - now


class Task(dict):
    """A lease's fields. A handler that has been told to stop cannot complete its task."""

    def __init__(self, lease):
        super().__init__(lease)
        self.reason = None  # why the handler must stop
        self._lease, self._renewed, self._limit = lease["lease_seconds"], time.monotonic(), math.inf
        self._stop, self._noticed, self._ended, self._on_stop = threading.Event(), False, False, lambda: None
        self._offsets = _clock_offsets()  # from before the last acknowledged renewal
        self._renew_now = None  # blocks until the lease is renewed or the task is cancelled

    def __reduce__(self):  # copies and pickles are plain data
        return dict, (dict(self),)

    @property
    def cancelled(self):
        """True after cancellation, loss of the lease, the time limit, or the worker's drain.

        If the host was suspended for so long that the lease may have ended, it first waits for a renewal."""
        renew_now = self._renew_now
        while self._is_in_doubt() and self.reason is None and renew_now:
            renew_now()
        self._noticed = self.reason is not None
        return self._noticed

    def check(self):
        """Raise Cancelled if the handler must stop."""
        if self.cancelled:
            raise Cancelled(self.reason)

    def sleep(self, seconds):
        """Like time.sleep, but raise Cancelled as soon as the handler must stop."""
        self._stop.wait(seconds)
        self.check()

    def _cancel(self, reason):
        if self.reason is None:
            self.reason = reason
            self._stop.set()
            self._on_stop()

    def _is_in_doubt(self) -> bool:
        """Return whether the task's time is up if the time that the monotonic clock has skipped counts."""
        skipped = max(now - earlier for now, earlier in zip(_clock_offsets(), self._offsets))
        return skipped >= min(self._seconds_left(), self._limit - time.monotonic())

    def _seconds_left(self):
        """Return the usable rest of the lease, and cancel the task if its time is up."""
        now = time.monotonic()
        left = self._renewed + USABLE_LEASE * self._lease - now
        if now >= self._limit:
            self._cancel("attempt_timeout: the attempt exceeded its time limit")
        elif left <= 0:
            self._cancel("no node acknowledged a renewal of the lease")
        return left


class Worker:
    def __init__(self, urls, agent_id, capabilities, handler, token=None, takes_handoffs=False, drain_seconds=None):
        """urls: of nodes, a list or one string with commas; capabilities: "action:target";
        takes_handoffs: other agents' running tasks come as any others, with task["handoff"];
        drain_seconds: how long a handler may go on before it is cancelled and its task released;
        default without limit after stop(), and SIGTERM_SECONDS after SIGTERM."""
        if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
            raise TypeError("the handler is a generator, so calling it runs nothing; use return instead of yield")
        if isinstance(urls, str):
            urls = urls.split(",")
        self.given = [url.strip().rstrip("/") for url in urls]
        self.urls, self.url = list(self.given), self.given[0]  # those there are, and who answered last
        self.agent_id, self.capabilities, self.handler = agent_id, capabilities, handler
        self.token, self.stopped = (os.environ.get("QUORATE_TOKEN", "").strip() or None) if token is None else token, threading.Event()
        self._token_file = os.environ.get("QUORATE_TOKEN_FILE") if token is None and not self.token else None
        self._registered = False
        self._refused_at = math.inf
        self._read_token()
        self._warned = {}
        self.takes_handoffs, self.handed_over = takes_handoffs, None
        self.drain_seconds, self._task, self._idle_loops = drain_seconds, None, []
        self._terminated, self._interruptible, self._pid = False, False, None

    def call(self, path, body, timeout=ANSWER_SECONDS, url=None):
        """One request, repeated until it is decided: each carries an epoch, so it is never done twice.

        Each time at the next node, beginning with url, or who answered last."""
        pause, tried, last, resets = 0.05, 0, None, 0
        while True:
            at = url or self.url
            try:
                return self.ask(at, path, body, timeout)
            except Refused as error:
                if error.problem.get("retry", "no") == "no":
                    raise
                failure = error
            except (OSError, ValueError, http.client.HTTPException) as error:
                failure = error  # no answer: it may have happened, ask again
                cause = getattr(error, "reason", error)
                resets = resets + 1 if isinstance(cause, (ConnectionResetError, BrokenPipeError)) else 0
                if resets == MAX_RESETS and "result" in (body or ()):
                    raise Refused({"status": 413, "layer": 2, "code": "payload_too_large", "detail": "no node reads it to its end"}) from error
            if time.monotonic() - self._warned.get(at, -math.inf) >= WARN_SECONDS:
                self._warned[at] = time.monotonic()
                log.warning("a request to %s failed; retrying: %s", at, failure)
            if url:
                url = self.after(url)
            elif at == self.url:
                self.url = self.after(at)
            if self.stopped.is_set():
                last = last or time.monotonic() + LAST_SECONDS
                if time.monotonic() > last:
                    raise failure
            tried += 1
            if tried % len(self.urls) == 0:
                time.sleep(pause)
                pause = min(2 * pause, 2)

    def ask(self, url, path, body, timeout):
        headers = {"Content-Type": "application/json", NODES_HEADER: "?"}
        self._read_token()
        if self.token:
            headers["Authorization"] = "Bearer " + self.token
        data = None if body is None else json.dumps(body).encode()  # None: GET
        request = urllib.request.Request(url + path, data, headers)
        try:
            with urllib.request.urlopen(request, timeout=timeout) as answer:
                self.learn(url, answer.headers.get(NODES_HEADER))
                value = json.load(answer)
        except urllib.error.HTTPError as error:
            with error:
                self.learn(url, error.headers.get(NODES_HEADER))
                if self._registered and error.url != request.full_url:  # even a node's rejection is then of another request
                    raise ValueError("a proxy redirected the request to %s" % error.url) from None
                raise self._rejection(error) from None
        if WORKER_ROUTE.fullmatch(path) and (not isinstance(value, dict) or NODE_FIELDS.isdisjoint(value)):
            raise ValueError("the response is not from a Quorate node: %.200r" % (value,))
        self._refused_at = math.inf
        return value

    def _rejection(self, response):
        """Return the exception for an error status. A ValueError counts as no response."""
        try:
            problem = json.load(response)
        except ValueError:
            problem = None
        if not (isinstance(problem, dict) and "code" in problem and "layer" in problem):
            detail = "the response with status %d is not from a Quorate node; check the address and any proxy" % response.code
            is_transient = response.code >= 500 or response.code == 429
            is_wrong_address = not self._registered and not is_transient and (problem is not None or len(self.given) == 1)
            if response.code == 413 or is_wrong_address:
                return Refused({"status": response.code, "layer": 2, "code": "unexpected_answer", "detail": detail})
            return ValueError(detail)
        if problem["code"] == "token_refused" and self._token_file and self._registered:
            self._refused_at = min(self._refused_at, time.monotonic())
            if time.monotonic() - self._refused_at < TOKEN_FILE_SECONDS:
                problem["retry"] = "later"
        return Refused(problem)

    def _read_token(self):
        if not self._token_file:
            return
        try:
            with open(self._token_file, encoding="utf-8-sig") as file:
                self.token = file.read().strip() or self.token
        except OSError:
            if not self.token:  # otherwise the file is being replaced
                raise

    def learn(self, url, addresses):
        """Go to the nodes that were given, and to those that a node tells of."""
        if not addresses:
            return
        scheme = url.split("://")[0]
        told = [scheme + "://" + a for a in addresses.split(",") if meant(url, a)]
        self.urls = list(dict.fromkeys(self.given + told))[: max(MAX_NODES, len(self.given))]

    def after(self, url):
        urls = self.urls
        return urls[(urls.index(url) + 1) % len(urls)] if url in urls else urls[0]

    def stop(self):
        """Take no more work; run returns when the task under way has ended."""
        self.stopped.set()
        if self.drain_seconds is not None:
            _spawn(self._drain, self.drain_seconds)

    def _drain(self, seconds):
        time.sleep(seconds)
        task = self._task
        if task is not None:
            task._cancel(STOPPED)
        if self._terminated and self._interruptible:
            signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)

    def _on_sigterm(self, *_):
        """The first signal starts the drain. The next, which _drain sends, interrupts the main thread."""
        if os.getpid() != self._pid:  # a forked child, as of multiprocessing, keeps the default behaviour
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            os.kill(os.getpid(), signal.SIGTERM)
        elif not self._terminated:
            self._terminated = True
            self.stopped.set()
            _spawn(self._drain, SIGTERM_SECONDS if self.drain_seconds is None else self.drain_seconds)
        elif self._interruptible:
            self._interruptible = False
            if self._task is not None:
                self._task.reason, self._task._noticed = self._task.reason or STOPPED, True
            raise Cancelled(STOPPED)
        else:
            _spawn(self._drain, 0)

    def _interruptibly(self, function, *args, **options):
        if threading.current_thread() is not threading.main_thread():
            return function(*args, **options)
        try:
            self._interruptible = True
            return function(*args, **options)
        finally:
            self._interruptible = False

    def run(self):
        """Register, then take and perform tasks, one at a time, until stop.
        Unless the program handles SIGTERM itself, that releases the running task and exits."""
        handles = threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
        if handles:
            self._pid = os.getpid()
            signal.signal(signal.SIGTERM, self._on_sigterm)
        try:
            self._serve()
        except Cancelled:
            pass  # SIGTERM while waiting for work
        finally:
            if handles:
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
            while self._idle_loops:
                self._idle_loops.pop().close()
        if self._terminated:
            raise SystemExit(0)

    def _serve(self):
        manifest = {"agent_id": self.agent_id, "capabilities": self.capabilities}
        if self.takes_handoffs:
            manifest["takes_handoffs"] = True
        self._interruptibly(self.call, "/v1/agents/register", manifest)
        self._registered = True
        while not self.stopped.is_set():
            lease = {"agent_id": self.agent_id, "max": 1, "wait_seconds": 10}
            for task in self._interruptibly(self.call, "/v1/leases", lease, timeout=10 + ANSWER_SECONDS)["tasks"]:
                self.perform(task)

    def hand_over(self, task, context, **receiver):
        """Offer the task under way, and wait for the answer. True: another agent has the
        task, and what the handler returns is dropped. False: go on with it.

        context says what the next holder has to know, as docs/develop/handoffs.md describes it.
        receiver is to_agent=, to_person= or to_capability=; without one, the best agent
        that takes handoffs."""
        offer = dict(receiver, task_id=task["task_id"], agent_id=self.agent_id, epoch=task["epoch"], context=context)
        handoff = self.call("/v1/handoff", dict(offer, key=uuid.uuid4().hex))
        while handoff["state"] in ("offered", "queued") and not self.stopped.is_set():
            handoff = self.call("/v1/handoff/" + handoff["handoff_id"] + "?wait=10s", None, timeout=10 + ANSWER_SECONDS)
        if handoff["state"] != "accepted":
            return False
        self.handed_over = task["task_id"]
        return True

    def perform(self, task):
        path, claim = "/v1/tasks/" + task["task_id"] + "/", {"agent_id": self.agent_id, "epoch": task["epoch"]}
        task = self._task = Task(task)
        task._renew_now = lambda: self._renew(task, path + "renew", claim, self.url, task._seconds_left(), task._stop)
        if self.stopped.is_set() or (once(task) and not self._confirm(task, path, claim)):
            return self.settle(task, path, claim, "release", {"error": "the handler was not started", "not_done": True})
        settled, leaving = threading.Event(), None
        _spawn(self._keep_lease, task, path, claim, settled)
        try:
            try:
                outcome = self._timed_verdict(task) if task.get("attempt_timeout_seconds") else self.verdict(task)
            except BaseException as error:  # this program ends: others get the task at once
                self.stopped.set()
                task._cancel(STOPPED)
                outcome, leaving = _failure(task, error) if task._ended else None, error
            if outcome is None:  # it has not ended, so nothing is reported: the node ends the attempt
                log.error("task %s: continuing without its handler, which did not stop: %s", task["task_id"], task.reason)
            elif self.handed_over != task["task_id"]:
                self.settle(task, path, claim, *outcome)
        finally:
            settled.set()
            task._renew_now = None
            self.handed_over = self._task = None
        if leaving is not None:
            raise leaving

    def _confirm(self, task, path, claim):
        """Return whether the cluster acknowledges the lease, so that the effect may start."""
        self._renew(task, path + "start", claim, self.url, max(task._lease, ANSWER_SECONDS), task._stop)
        return not task.cancelled

    def _keep_lease(self, task, path, claim, settled):
        """Renew until the outcome is acknowledged, as the node that is told it may be frozen."""
        third = task._lease / 3
        verb, pause, url = "start", min(0.2, third), self.url
        while url and not settled.wait(min(pause, task._seconds_left() / 2)):
            if not task._ended or time.monotonic() - task._renewed >= third:
                url = self._renew(task, path + verb, claim, self.after(url), task._seconds_left(), settled)
            verb, pause = "renew", min(RENEW_SECONDS, third)

    def _renew(self, task, path, claim, url, seconds, give_up):
        """Return the node that acknowledged within `seconds`; otherwise cancel the task.
        A slow request stays open while the next node is tried."""
        responses, until = queue.SimpleQueue(), time.monotonic() + seconds
        offsets = _clock_offsets()

        def send(to):
            sent = time.monotonic()
            try:
                self.ask(to, path, claim, ANSWER_SECONDS)
                responses.put((to, sent, None))
            except (Refused, OSError, ValueError, http.client.HTTPException) as error:
                log.debug("task %s not renewed at %s: %s", task["task_id"], to, error)
                if isinstance(error, Refused) and error.problem.get("retry") == "no" and error.problem.get("status", 0) < 500:
                    responses.put((to, sent, error))

        hedge = min(max(task._lease / 12, 0.05), 1)
        while time.monotonic() < until and not give_up.is_set():
            _spawn(send, url)
            try:
                url, sent, refusal = responses.get(timeout=max(min(hedge, until - time.monotonic()), 0))
            except queue.Empty:
                url = self.after(url)
                continue
            if refusal:
                return task._cancel(str(refusal))
            task._renewed = sent
            task._offsets = offsets
            return url
        return task._cancel("no node acknowledged a renewal of the lease")

    def _timed_verdict(self, task):
        """Like verdict, but on a thread that can be left behind. Return None if it was."""
        task._limit, outcome = time.monotonic() + task["attempt_timeout_seconds"], []
        thread = _spawn(contextvars.copy_context().run, lambda: outcome.append(self.verdict(task)))
        until = task._limit + ABANDON_SECONDS
        try:
            while thread.is_alive() and time.monotonic() < until:
                thread.join(0.05)
                task._seconds_left()
                if task.reason == STOPPED:
                    until = min(until, time.monotonic() + LAST_SECONDS)
        except BaseException:  # Ctrl-C
            task._cancel(STOPPED)
            time.sleep(ABANDON_SECONDS)
            raise
        return outcome[0] if outcome else None

    def _await(self, task, awaitable):
        """Run an awaitable to its end. The loop is reused, as async clients are bound to one."""
        loop = self._idle_loops.pop() if self._idle_loops else asyncio.new_event_loop()
        future = asyncio.ensure_future(awaitable, loop=loop)

        def cancel():
            if not future.done() and task.cancelled:
                future.cancel()

        task._on_stop = lambda: loop.call_soon_threadsafe(cancel)
        loop.call_soon(cancel)
        try:
            with concurrent.futures.ThreadPoolExecutor() as threads:  # waits for asyncio.to_thread, which outlives a cancellation
                loop.set_default_executor(threads)
                return loop.run_until_complete(future)
        finally:
            task._on_stop = lambda: None
            self._idle_loops.append(loop)

    def verdict(self, task):
        """Has the task performed; returns the verb for its end, and what to say with it."""
        task = task if isinstance(task, Task) else Task({"lease_seconds": math.inf, **task})
        try:
            result = self._interruptibly(self.handler, task)
            while inspect.isawaitable(result) or isinstance(result, concurrent.futures.Future):
                result = self._await(task, result) if inspect.isawaitable(result) else result.result()
            if task._noticed:  # it may have returned without doing the work
                raise Cancelled(task.reason)
            if isinstance(result, Exception):  # "return" in place of "raise" must not complete the task
                raise result
            if isinstance(result, BaseException) or (isinstance(result, type) and issubclass(result, BaseException)):
                raise InDoubtError("the handler returned %r" % (result,))
        except (Exception, SystemExit, Cancelled, asyncio.CancelledError, EXCEPTION_GROUP) as error:
            return _failure(task, error)
        finally:
            task._ended = True
        try:
            size = len(json.dumps(result, allow_nan=False))
        except Exception as error:  # also of what is nested too deep, or refers to itself
            if _unfinished(result):
                text = "the result is not JSON: it contains unfinished work; run or await it in the handler: " + why(error)
                return "fail", {"error": text, "in_doubt": once(task), "no_retry": True}
            return unfit(task, "result_not_encodable", "the result is not JSON: " + why(error))
        if size > MAX_RESULT_BYTES:
            return unfit(task, "result_too_large", "the result has %d bytes, no node takes more than %d" % (size, MAX_RESULT_BYTES))
        return "complete", {"result": result}

    def settle(self, task, path, claim, verb, said, cut=False):
        """Says how a task ended, until that is acknowledged or refused."""
        if verb == "fail":
            log.warning("task %s failed: %s", task["task_id"], said["error"])
        try:
            self.call(path + verb, dict(claim, **said))
        except Refused as refused:
            status = refused.problem.get("status")
            if refused.problem.get("code") in ("no_such_resource", "unknown_field") and (verb == "release" or "not_done" in said):  # an older node
                return self.settle(task, path, claim, "fail", {"error": said["error"], "in_doubt": not said.get("not_done")})
            if status in (400, 413, 422) and said.get("result") is not None and not cut:  # that is what is wrong
                flaw = "result_too_large" if status == 413 else "result_refused"
                verb, said = unfit(task, flaw, "the result was refused: %s" % refused.problem.get("detail"))
                return self.settle(task, path, claim, verb, said, cut=True)
            log.warning("task %s dropped: %s", task["task_id"], refused)  # cancelled, or somebody else's


def _spawn(function, *args):
    thread = threading.Thread(target=function, args=args, daemon=True)
    thread.start()
    return thread


def _failure(task, error):
    """Return the verb and body for an exception. After a cancellation, only "not done" is still evidence."""
    released = isinstance(error, ReleaseError)
    body = {"error": task.reason if task.reason and not isinstance(error, Exception) else why(error)}
    if error.not_done if released else isinstance(error, NotDoneError):
        body["not_done"] = True
    if released or task.reason == STOPPED:
        return "release", dict(body, retry_after_seconds=error.after if released else 0)
    if task.reason is None and isinstance(error, FailedError):
        return "fail", dict(body, no_retry=isinstance(error, PermanentError))
    return "fail", dict(body, in_doubt="not_done" not in body)


def _unfinished(result):
    """Return whether a result contains work that has not run, such as a generator or a coroutine."""
    tests = inspect.isawaitable, inspect.isgenerator, inspect.isasyncgen, inspect.isroutine
    values, seen = [result], set()
    while values:
        value = values.pop()
        if isinstance(value, (dict, list, tuple, set)):
            if id(value) not in seen:
                seen.add(id(value))
                values.extend(value.values() if isinstance(value, dict) else value)
        elif isinstance(value, (map, filter, functools.partial, concurrent.futures.Future)) or any(test(value) for test in tests):
            return True
    return False


def once(task):
    return task.get("guarantee") in ("exactly_once", "atp-3")


def unfit(task, flaw, error):
    """The end of a task whose result no node takes."""
    if once(task):  # it has happened
        return "complete", {"result": {flaw: True}}
    return "fail", {"error": error, "no_retry": True}


def why(error):
    """The end of what an exception says."""
    try:
        return repr(error)[-MAX_ERROR_CHARS:]
    except Exception:  # not even that
        return type(error).__name__


def meant(url, address):
    """Whether an address means the same node here as at url: not so one to
    listen on everywhere, nor another host's loopback."""
    host, teller = (urllib.parse.urlsplit(u).hostname or "" for u in ("//" + address, url))
    local = [h == "localhost" or h == "::1" or h.startswith("127.") for h in (host, teller)]
    return host not in ("", "0.0.0.0", "::") and local[0] <= local[1]
