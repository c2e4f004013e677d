"""A PEP 517 build backend without dependencies, so that pip needs no package index."""

import base64
import hashlib
import io
import tarfile
import tomllib
import zipfile
from pathlib import Path

_PROJECT = tomllib.loads(Path("pyproject.toml").read_text(encoding="utf-8"))["project"]
_RELEASE = f"{_PROJECT['name']}-{_PROJECT['version']}"
_METADATA = (
    f"Metadata-Version: 2.1\nName: {_PROJECT['name']}\nVersion: {_PROJECT['version']}\nSummary: {_PROJECT['description']}\n"
    f"License: {_PROJECT['license']}\nRequires-Python: {_PROJECT['requires-python']}\n"
).encode()


def _read(*patterns: str) -> dict[str, bytes]:
    return {path.as_posix(): path.read_bytes() for pattern in patterns for path in sorted(Path().glob(pattern))}


def _sources() -> dict[str, bytes]:
    return _read("quorate/**/*.py", "quorate/py.typed", "quorate_worker.py")


def _write_wheel(directory: str, files: dict[str, bytes]) -> str:
    info, name = f"{_RELEASE}.dist-info", f"{_RELEASE}-py3-none-any.whl"
    files[f"{info}/METADATA"] = _METADATA
    files[f"{info}/LICENSE"] = Path("LICENSE").read_bytes()
    files[f"{info}/WHEEL"] = b"Wheel-Version: 1.0\nGenerator: quorate\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    record = ""
    for path, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
        record += f"{path},sha256={digest},{len(data)}\n"
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    with zipfile.ZipFile(Path(directory, name), "w") as wheel:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path)  # has a fixed date, so builds are reproducible
            entry.external_attr = 0o100644 << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return name


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    return _write_wheel(wheel_directory, _sources())


def build_editable(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    return _write_wheel(wheel_directory, {"quorate.pth": f"{Path.cwd()}\n".encode()})


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    name = f"{_RELEASE}.tar.gz"
    files = _sources() | _read("LICENSE", "pyproject.toml", "build_backend/*.py") | {"PKG-INFO": _METADATA}
    with tarfile.open(Path(sdist_directory, name), "w:gz") as archive:
        for path, data in files.items():
            entry = tarfile.TarInfo(f"{_RELEASE}/{path}")
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return name
