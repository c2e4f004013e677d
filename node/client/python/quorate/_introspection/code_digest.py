"""The digest of a worker's code. A replay compares arguments only with the steps that the same code has saved."""

import hashlib
import os
import sys
import sysconfig
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

DIGEST_CHARS = 12


def code_digest(version: str | None, handler_modules: Iterable[str]) -> str:
    """Covers the loaded modules that are not libraries, and the packages of the handlers. Their location does not count."""
    packages = {name.partition(".")[0] for name in handler_modules}
    standard = sysconfig.get_path("stdlib") + os.sep
    digests = set()
    for name, module in sys.modules.copy().items():
        with suppress(AttributeError, TypeError, OSError):  # it has no readable file
            path = object.__getattribute__(module, "__file__")  # getattr would load a lazy module
            is_library = path.startswith(standard) or "site-packages" in path or "dist-packages" in path
            if not is_library or name.partition(".")[0] in packages:
                digests.add(hashlib.sha256(Path(path).read_bytes()).digest())
    return hashlib.sha256(b"".join([*sorted(digests), (version or "").encode()])).hexdigest()[:DIGEST_CHARS]
