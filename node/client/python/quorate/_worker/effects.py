"""Handlers of exactly_once tasks and of their verify hooks."""

import asyncio
import concurrent.futures
from collections.abc import Callable
from typing import Any

from .._context import AsyncContext
from .._core import codec as _codec
from .._core import round_trip as _round_trip
from .._effects import Verdict
from .._errors import NotDoneError, PermanentError
from .._tasks.attempt import Attempt
from .._tasks.task import Task
from .handler import Handler, Settlement


class RollbackHandler(Handler):
    """A rollback task may run more than once, so it calls its effect as a child, which has the guarantee and the verifier."""

    def __init__(self, declare: Callable[[str, object], Task[Any, Any]]) -> None:
        async def call_effect(t: AsyncContext, input: Any) -> Any:
            return await t.call("effect", declare(t.capability, t.context), input, key=f"{t.key}-effect")

        super().__init__(call_effect)

    async def load_input(self, attempt: Attempt) -> Any:
        """Returns the task's own input, or else that of the original task."""
        original = attempt.lease["context"]
        if "input" in attempt.lease or "step" in original:
            return attempt.lease.get("input")
        if "input" not in original:  # the context omits a large input
            original = await attempt.cluster.call("GET", f"/v1/tasks/{original['rollback']}")
        return original.get("input")


def _is_rollback(attempt: Attempt) -> bool:
    context = attempt.lease.get("context")
    return isinstance(context, dict) and "rollback" in context and context["rollback"] == attempt.lease.get("parent_task_id", "")


class EffectHandler(Handler):
    def __init__(self, function: Callable[..., Any], verify_after: float, rollback: RollbackHandler) -> None:
        super().__init__(function, context_optional=True)
        self._verify_after = verify_after
        self._rollback = rollback

    def encode_result(self, result: Any, strict: bool) -> Any:
        # The effect has happened, so a date as text is better than no result.
        return _codec.encode(result) if self.result_type is Any else super().encode_result(result, strict)

    async def load_input(self, attempt: Attempt) -> Any:
        if attempt.is_effect:
            return await super().load_input(attempt)
        if _is_rollback(attempt):
            return await self._rollback.load_input(attempt)
        raise NotDoneError("this capability is an effect; submit it with the guarantee exactly_once", retry=False)

    def start(self, attempt: Attempt, input: Any, loop: asyncio.AbstractEventLoop) -> concurrent.futures.Future[Settlement]:
        return super().start(attempt, input, loop) if attempt.is_effect else self._rollback.start(attempt, input, loop)

    def settle(self, attempt: Attempt, result: Any, error: BaseException | None) -> Settlement:
        settlement = super().settle(attempt, result, error)
        if self._verify_after and settlement["verdict"] != "complete" and not settlement.get("not_done"):
            delay = max(self._verify_after, settlement.get("retry_after_seconds", 0))
            settlement |= {"verdict": "unknown", "retry_after_seconds": delay}  # a release would be verified at once
        return settlement


class VerifyHandler(Handler):
    """Receives the effect's input and key."""

    def __init__(self, function: Callable[..., Any], effect: EffectHandler) -> None:
        super().__init__(function, context_optional=True)
        self._effect = effect

    def encode_result(self, result: Any, strict: bool) -> Any:
        try:
            self._effect.encode_result(result.get("result"), strict)
        except _round_trip.ChangedError:
            result = result | {"result": {"result_not_encodable": True}}
        return _codec.encode(result)

    async def load_input(self, attempt: Attempt) -> Any:
        effect = attempt.lease.get("context")
        if not isinstance(effect, dict) or "verify" not in effect:
            raise PermanentError("only the cluster submits verify tasks")
        attempt.lease["idempotency_key"] = effect["idempotency_key"]
        if "input" not in effect:  # the context omits a large input
            effect = await attempt.cluster.call("GET", f"/v1/tasks/{effect['verify']}")
        return effect.get("input")

    def invalid_input(self, reason: str) -> Exception:
        return PermanentError(reason)

    def settle(self, attempt: Attempt, result: Any, error: BaseException | None) -> Settlement:
        if isinstance(result, Verdict):
            result = {"happened": result.happened, "result": result.result}
        elif isinstance(result, bool):
            result = {"happened": result}
        happened = result.get("happened") if isinstance(result, dict) else None
        if error is None and not isinstance(happened, bool) and happened != "partial":
            error = PermanentError(f"a verifier returns a bool or quorate.Verdict(happened, result), not {type(result).__name__}")
        return super().settle(attempt, result, error)
