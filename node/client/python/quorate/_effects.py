"""Handlers of exactly_once tasks and of their verify hooks."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal

from . import _codec, _round_trip
from ._attempt import Attempt
from ._errors import NotDoneError, PermanentError
from ._handler import Handler, Settlement


@dataclass(frozen=True)
class Verdict:
    """A verifier's finding. If the effect happened, `result` becomes its result."""

    happened: bool | Literal["partial"]
    result: object = None


class EffectHandler(Handler):
    def __init__(self, function: Callable[..., Any], verify_after: float) -> None:
        super().__init__(function, context_optional=True)
        self._verify_after = verify_after

    def encode_result(self, result: Any, strict: bool) -> Any:
        # The effect has happened, so a date as text is better than no result.
        return _codec.encode(result) if self.result_type is Any else super().encode_result(result, strict)

    async def load_input(self, attempt: Attempt) -> Any:
        if not attempt.is_effect:
            raise NotDoneError("this capability is an effect; submit it with the guarantee exactly_once", retry=False)
        return await super().load_input(attempt)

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
