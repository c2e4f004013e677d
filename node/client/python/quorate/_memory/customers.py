"""The test runner's copy of the cluster's rules for customers. Its only token may name any customer."""

from .._errors import QuorateError
from .._steps.history import Json


def require_same(customer: str, other: str, owner: str) -> None:
    if customer and other and customer != other:
        detail = f"the request is for the customer {customer!r}, but {owner} belongs to {other!r}"
        raise QuorateError({"code": "customer_differs", "detail": detail, "status": 422})


def inherit(spec: Json, origin: Json) -> Json:
    """Returns the spec with the customer of the task that causes it. Raises QuorateError if it names another."""
    require_same(spec.get("customer", ""), origin.get("customer", ""), "its creator or parent")
    return spec | {"customer": origin["customer"]} if "customer" in origin else spec
