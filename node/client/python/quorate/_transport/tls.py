"""TLS connections, verified against system roots, a PEM file or a pinned CA fingerprint.

A fingerprint is the hash of a CA's public key. A first handshake, which sends no data, fetches the
server's chain. The certificates in it that have the pinned key become the only trust anchors, and
OpenSSL verifies every connection that carries a request against them.
"""

import asyncio
import functools
import hashlib
import re
import socket
import ssl
import threading
from collections.abc import Awaitable, Callable
from typing import Any

from .._core.config import Settings, log, save_fingerprint
from .._errors import ConfigError

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Opener = Callable[[ssl.SSLContext], Awaitable[Streams]]  # opens a connection to one node, by one route


class UntrustedError(ssl.SSLError):
    """The server's chain does not contain the pinned CA."""

    def __str__(self) -> str:
        return str(self.args[0])


class _PinningContext(ssl.SSLContext):
    def set_alpn_protocols(self, alpn_protocols: object) -> None:
        """Ignores an HTTP library's list, which lacks the protocol name that selects the cluster's certificate."""


class Trust:
    """Opens verified connections, and moves the pin to a newer CA that the pinned one has signed."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._pin = settings.ca.lower() if settings.ca.lower().startswith("sha256:") else ""
        if self._pin and not re.fullmatch(r"sha256:[0-9a-f]{64}", self._pin):
            raise ConfigError(f"{settings.ca!r} is not a CA fingerprint: use sha256: followed by 64 hexadecimal digits")
        self._verifying: ssl.SSLContext | None = None
        self._moving = threading.Lock()  # held while the pin moves; nobody waits for it, since a fork may copy it locked
        try:
            self._probing = self._pinning_context([])
            if not self._pin and any(url.startswith("https:") for url in settings.urls):
                self._verifying = self._with_client_certificate(ssl.create_default_context(cafile=settings.ca or None))
        except OSError as error:
            files = ", ".join(filter(None, ["" if self._pin else settings.ca, settings.cert, settings.key]))
            raise ConfigError(f"cannot load {files}: {error}") from None

    def for_clients(self) -> ssl.SSLContext:
        """Returns a context with the same trust for another HTTP client. A connection must have been made."""
        return self._verifying if self._pin and self._verifying else self._unpinned

    @functools.cached_property
    def _unpinned(self) -> ssl.SSLContext:
        return self._with_client_certificate(ssl.create_default_context(cafile=self._settings.ca or None))

    def _with_client_certificate(self, context: ssl.SSLContext) -> ssl.SSLContext:
        if self._settings.cert:
            context.load_cert_chain(self._settings.cert, self._settings.key)
        return context

    def _pinning_context(self, anchors: list[bytes]) -> ssl.SSLContext:
        context = _PinningContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False  # the CA issues certificates only to the cluster's nodes
        # A node that also has a certificate from another CA presents its cluster's for this protocol name.
        ssl.SSLContext.set_alpn_protocols(context, [f"quorate-ca/{self._pin.removeprefix('sha256:')[:16]}", "http/1.1"])
        if anchors:
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # an anchor may be cross-signed
            context.load_verify_locations(cadata=b"".join(anchors))
        else:
            context.verify_mode = ssl.CERT_NONE
        return self._with_client_certificate(context)

    async def connect(self, open_with: Opener) -> Streams:
        if not self._pin:
            return await open_with(self._verifying or ssl.create_default_context())
        pin = self._pin
        context = self._verifying or self._pinning_context(await self._fetch_anchors(open_with, pin))
        reader, writer = await open_with(context)
        self._note_verified(context, writer.get_extra_info("ssl_object"))
        return reader, writer

    def wrap(self, connection: socket.socket, host: str) -> ssl.SSLSocket:
        """Verifies a blocking connection on any thread. `connect` must have succeeded before."""
        context = self._verifying
        if context is None:
            connection.close()
            raise UntrustedError("the cluster's CA is not known yet")
        verified = context.wrap_socket(connection, server_hostname=host)
        if self._pin:
            self._note_verified(context, verified)
        return verified

    def _note_verified(self, context: ssl.SSLContext, connection: Any) -> None:
        if self._moving.acquire(blocking=False):
            try:
                if self._verifying in (None, context):  # no other connection has moved the pin meanwhile
                    self._verifying = context
                    self._follow(_chain(connection, "get_verified_chain"))
            finally:
                self._moving.release()

    async def _fetch_anchors(self, open_with: Opener, pin: str) -> list[bytes]:
        _, writer = await open_with(self._probing)
        try:
            authorities = _chain(writer.get_extra_info("ssl_object"), "get_unverified_chain")[1:]
        finally:
            writer.close()
        if not authorities:
            raise UntrustedError("the server sent no CA certificate: its cluster has no key, or a proxy is terminating TLS")
        if anchors := [ca for ca in authorities if fingerprint(ca) == pin]:
            return anchors
        raise UntrustedError(f"the server belongs to another cluster: its CA is {fingerprint(authorities[0])}, not {pin}")

    def _follow(self, verified: list[bytes]) -> None:
        old, new = self._pin, fingerprint(verified[1])
        if new != old:
            self._pin = new
            self._verifying = self._pinning_context([verified[1]])
            log.info("the cluster key was rotated; the CA fingerprint is now %s", new)
            if self._settings.ca_from_login:
                save_fingerprint(old, new)


def _chain(connection: Any, method: str) -> list[bytes]:
    if hasattr(connection, method):  # public since Python 3.13
        return list(getattr(connection, method)())
    return [ssl.PEM_cert_to_DER_cert(c.public_bytes()) for c in getattr(connection._sslobj, method)()]


def fingerprint(certificate: bytes) -> str:
    """Returns the hash of a DER certificate's SubjectPublicKeyInfo. OpenSSL has already parsed the certificate."""
    at, _ = _element(certificate, 0)  # Certificate
    at, _ = _element(certificate, at)  # TBSCertificate
    for _ in range(6 if certificate[at] == 0xA0 else 5):  # optional version, serial, algorithm, issuer, validity, subject
        _, at = _element(certificate, at)
    return "sha256:" + hashlib.sha256(certificate[at : _element(certificate, at)[1]]).hexdigest()


def _element(der: bytes, at: int) -> tuple[int, int]:
    """Returns where the content of the DER element at an offset starts and ends."""
    length, start = der[at + 1], at + 2
    if length & 0x80:
        start += length & 0x7F
        length = int.from_bytes(der[at + 2 : start])
    return start, start + length
