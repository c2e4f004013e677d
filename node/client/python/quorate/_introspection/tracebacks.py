"""Reads the frames of an error's traceback."""

import dis
import os
import signal
import traceback

_SDK_FOLDER = os.path.dirname(os.path.dirname(__file__)) + os.sep
_NETWORK_PACKAGES = {
    *("socket", "ssl", "http", "urllib", "urllib3", "requests", "aiohttp", "websockets"),
    *("httpx", "httpcore", "httpx2", "httpcore2"),
}


def program_stack(error: BaseException) -> bytes:
    """Returns the text of the traceback without the SDK's own frames."""
    frames = [f for f in traceback.extract_tb(error.__traceback__) if not f.filename.startswith(_SDK_FOLDER)]
    return "".join(traceback.format_list(frames)).rstrip().encode(errors="replace")


def was_raised_in(error: BaseException, module: str, function: str) -> bool:
    frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
    return any((frame.f_globals.get("__name__"), frame.f_code.co_name) == (module, function) for frame in frames)


def is_raised_by_network(error: BaseException) -> bool:
    origin = error.__traceback__
    if origin is None:
        return False
    while origin.tb_next:
        origin = origin.tb_next
    if origin.tb_frame.f_globals.get("__name__", "").partition(".")[0] in _NETWORK_PACKAGES:
        return True
    # The methods of a socket are built in, so their errors appear in their caller's frame.
    is_raise_statement = origin.tb_frame.f_code.co_code[origin.tb_lasti] == dis.opmap["RAISE_VARARGS"]
    return not is_raise_statement and str(error).endswith("timed out")


def is_from_signal_handler(error: Exception) -> bool:
    """A program may limit a call with an alarm whose handler raises TimeoutError, which must reach the program."""
    handlers = [signal.getsignal(number) for number in signal.valid_signals()]
    codes = [getattr(getattr(handler, "func", handler), "__code__", None) for handler in handlers]
    return any(frame.f_code in codes for frame, _ in traceback.walk_tb(error.__traceback__))
