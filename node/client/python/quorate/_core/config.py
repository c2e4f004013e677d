"""Connection settings. Arguments win over QUORATE_*, which wins over the saved login."""

import json
import logging
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from .._errors import ConfigError

DEFAULT_PORT = 7700
log = logging.getLogger("quorate")


@dataclass(frozen=True)
class Settings:
    urls: list[str]
    token: str = field(repr=False)
    ca: str
    cert: str
    key: str
    ca_from_login: bool
    default_address: bool  # no argument, variable or login gave one
    token_file: str = ""
    login_name: str = ""
    login_addresses: tuple[str, ...] = ()  # set if the token is a saved login's


def resolve(api: str | Sequence[str] | None, token: str | None, ca: str | None, login: str | None) -> Settings:
    """Unless a login is named, a saved token is used only for an address that was saved with it."""
    env = {} if login else os.environ  # as with the CLI's --login
    api = api or env.get("QUORATE_API", "")
    addresses = [a.strip() for a in (api.split(",") if isinstance(api, str) else api) if a.strip()]
    login, saved = _find_login(login or env.get("QUORATE_LOGIN", ""), addresses)
    own_ca = ca or env.get("QUORATE_TLS_CA", "")
    ca = (own_ca or saved.get("tls_ca") or saved.get("authority") or "").strip()
    cert, key = os.environ.get("QUORATE_TLS_CERT", ""), os.environ.get("QUORATE_TLS_KEY", "")
    if bool(cert) != bool(key):
        raise ConfigError("QUORATE_TLS_CERT and QUORATE_TLS_KEY must be used together")
    token = token or env.get("QUORATE_TOKEN")
    token_file = "" if token else env.get("QUORATE_TOKEN_FILE", "")
    if token_file:
        token_file = os.path.abspath(token_file)  # a handler may change the directory
        token = _read_token_file(token_file)
    login_addresses = () if token else tuple(saved.get("api") or ())
    token = "".join((token or saved.get("token") or "").split())
    if not token.isascii():
        raise ConfigError("the token contains characters that are not ASCII; copy it again")
    given = addresses or saved.get("api")
    addresses = given or [f"http://127.0.0.1:{DEFAULT_PORT}"]
    urls = [_base_url(a, "https" if ca or cert else "http") for a in addresses]
    if ca and (plain := next((u for u in urls if u.startswith("http:")), None)):
        raise ConfigError(f"{plain} does not use TLS, so the CA {ca} cannot be checked; use https://")
    return Settings(urls, token, ca, cert, key, not own_ca, not given, token_file, login, login_addresses)


def _read_token_file(path: str) -> str:
    try:
        token = "".join(Path(path).read_text("utf-8-sig", "replace").split())
    except OSError as error:
        raise ConfigError(f"cannot read QUORATE_TOKEN_FILE: {error}") from None
    if not (token and token.isascii() and token.isprintable()):
        raise ConfigError(f"{path} contains no token; save the output of `quorate token create` in it")
    return token


def reload_token(settings: Settings) -> str:
    """Returns the token that is now in the file, or saved for the same cluster. It returns "" if there is none."""
    with suppress(ConfigError):  # the file may be missing or empty while it is replaced
        if settings.token_file:
            return _read_token_file(settings.token_file)
        if addresses := list(settings.login_addresses):
            _, saved = _find_login(settings.login_name, addresses)
            if {_host_port(a) for a in addresses} & {_host_port(a) for a in saved.get("api") or ()}:
                return "".join((saved.get("token") or "").split())
    return ""


def _base_url(address: str, scheme: str) -> str:
    invalid = ConfigError(f"invalid node address {address!r}: use http://HOST:PORT or https://HOST:PORT")
    url = address.rstrip("/")
    if "://" not in url:
        url = f"127.0.0.1:{url}" if url.isdigit() else url
        url = f"{scheme}://{url}" + ("" if ":" in url.rpartition("]")[2] else f":{DEFAULT_PORT}")
    try:
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.port == 0 or parts.username or parts.query:
            raise invalid
    except ValueError:
        raise invalid from None
    if " " in url or not url.isprintable() or not url.isascii():
        raise invalid
    return parts.geturl()


def _logins_file() -> Path:
    home = Path(os.path.expanduser("~"))
    if sys.platform == "darwin":
        base = home / "Library" / "Application Support"
    else:
        base = Path(os.environ.get("APPDATA" if os.name == "nt" else "XDG_CONFIG_HOME") or home / ".config")
    return base / "quorate" / "logins.json"


def _read_logins() -> dict[str, Any]:
    path = _logins_file()
    try:
        logins: dict[str, Any] = json.loads(path.read_bytes())
        logins["clusters"] = {name: dict(login) for name, login in (logins.get("clusters") or {}).items()}
    except (FileNotFoundError, NotADirectoryError):
        return {"clusters": {}}
    except (OSError, ValueError, TypeError, AttributeError) as error:
        raise ConfigError(f"{path}: {error}; fix the file, or delete it and log in again") from None
    return logins


def _find_login(name: str, addresses: list[str]) -> tuple[str, dict[str, Any]]:
    """Returns the login that applies, with its name."""
    logins = _read_logins()
    clusters: dict[str, dict[str, Any]] = logins["clusters"]
    if name:
        if name not in clusters:
            raise ConfigError(f"no saved login is named {name!r}; run `quorate login` to list them")
    elif addresses:
        wanted = {_host_port(a) for a in addresses}
        name = next((key for key, login in clusters.items() if wanted & {_host_port(a) for a in login.get("api") or ()}), "")
    else:
        name = logins.get("last", "")
    return name, clusters.get(name, {})


def _host_port(address: str) -> str:
    return address.rpartition("://")[2].partition("/")[0].lower()


def save_fingerprint(old: str, new: str) -> None:
    """Replaces a CA fingerprint in the saved logins after a key rotation."""
    path = _logins_file()
    try:
        logins = _read_logins()
        outdated = [login for login in logins["clusters"].values() if login.get("authority") == old]
        if not outdated:
            return
        for login in outdated:
            login["authority"] = new
        import tempfile  # slow to load, and rarely needed

        with tempfile.NamedTemporaryFile("w", dir=path.parent, prefix=".quorate-", delete=False) as file:  # mode 0600
            json.dump(logins, file, indent=2)
            file.flush()
            os.fsync(file.fileno())
        os.replace(file.name, path)
    except (OSError, ConfigError) as error:
        log.warning("cannot save the cluster's new CA fingerprint in %s: %s", path, error)
