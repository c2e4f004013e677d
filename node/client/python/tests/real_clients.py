"""Tests with third-party clients, which the sdk-clients stage of .ci/run installs. They need no cluster."""

import asyncio
import functools
import logging
import os
import runpy
import socket
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest import mock

import asyncpg
import boto3
import botocore.config
import grpc
import mcp
import mysql.connector
import openai
import psycopg
import psycopg2
import pymysql
import redis
import service_mocks as servers
import sqlalchemy
import test_runner
from mcp.client.sse import sse_client
from mcp.client.streamable_http import streamable_http_client
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from service_mocks import CUT, HOST, PASSWORD
from test_outage_errors import MESSAGES, caused, error_of

from quorate import testing
from quorate._errors import causes
from quorate._transport.outages import outage_of


def query_driver(connect: Callable[..., Any], port: int, sql: str, user: str = "shop", password: str = PASSWORD) -> None:
    with closing(connect(host=HOST, port=port, user=user, password=password, database="postgres")) as connection:
        connection.cursor().execute(sql)


def query_sqlalchemy(dialect: str, port: int, sql: str, user: str = "shop", password: str = PASSWORD) -> None:
    engine = sqlalchemy.create_engine(f"{dialect}://{user}:{password}@{HOST}:{port}/postgres", poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection:
        connection.exec_driver_sql(sql)


def query_async(connect: Callable[..., Any], port: int, sql: str, user: str = "shop", password: str = PASSWORD) -> None:
    async def query() -> None:
        connection = await connect(f"postgresql://{user}:{password}@{HOST}:{port}/postgres")
        try:
            await connection.execute(sql)
        finally:
            await connection.close()

    asyncio.run(query())


def connect_psycopg(database: str, **options: Any) -> Any:
    return psycopg.connect(dbname=database, **options)


class Case(test_runner.Case):
    def setUp(self) -> None:
        super().setUp()
        isolated = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull, "AWS_EC2_METADATA_DISABLED": "true"}
        self.enterContext(mock.patch.dict(os.environ, isolated, clear=True))
        self.closed = servers.closed_port(self)


class Outages(Case):
    def check(self, is_outage: bool, call: Callable[..., object], *args: Any) -> None:
        with self.subTest(call=call, args=args):
            error = error_of(call, *args)
            self.assertNotIsInstance(error, TypeError | AttributeError | ImportError)
            for seen in error, caused(RuntimeError(), error), ExceptionGroup("all", [error]):
                self.assertEqual(outage_of(seen) is not None, is_outage, list(causes(seen)))

    def test_postgres(self) -> None:
        port = servers.postgres(self)
        with_codes = [
            (query_driver, connect_psycopg),
            (query_async, psycopg.AsyncConnection.connect),
            (query_async, asyncpg.connect),
            (query_sqlalchemy, "postgresql+psycopg"),
        ]
        for client in [*with_codes, (query_driver, psycopg2.connect), (query_sqlalchemy, "postgresql+psycopg2")]:
            self.check(True, *client, self.closed, "")
            self.check(True, *client, servers.serve(self, lambda *_: None), "")
            self.check(True, *client, port, CUT)
            self.check(True, *client, port, "select pg_terminate_backend(pg_backend_pid())")
            self.check(False, *client, port, "connection refused")
            self.check(False, *client, port, "create temp table t (n int unique); insert into t values (1), (1)")
            self.check(False, *client, port, "set statement_timeout = 1; select pg_sleep(5)")
        for client in with_codes:  # psycopg2 reports a rejected login only as text
            self.check(False, *client, port, "", "shop", "wrong")

    def test_a_database_that_does_not_respond(self) -> None:
        port = self.enterContext(socket.create_server((HOST, 0))).getsockname()[1]
        self.check(True, query_async, functools.partial(asyncpg.connect, timeout=0.1), port, "")
        self.check(True, query_driver, functools.partial(connect_psycopg, connect_timeout=2), port, "")
        self.check(True, query_driver, functools.partial(pymysql.connect, read_timeout=0.1), port, "")
        self.check(True, redis.Redis(HOST, port, socket_timeout=0.1, retry=None).ping)

    def test_an_mcp_server_that_has_exited(self) -> None:
        async def call() -> None:
            server = mcp.StdioServerParameters(command=sys.executable, args=["-c", "input()"])
            async with mcp.stdio_client(server) as streams, mcp.ClientSession(*streams) as session:
                with suppress(mcp.McpError):
                    await session.initialize()
                await session.list_tools()

        self.check(True, asyncio.run, call())

    def test_a_step_outlasts_its_database(self) -> None:
        def store() -> None:
            if self.calls[self.echo("store")] < 15:
                query_driver(connect_psycopg, self.closed, "")

        run = testing.run(self.app, self.task(lambda t: t.step("store", store), outage_wait="10m"))
        self.assertEqual((run.state, run.attempts), ("completed", 1))

    def test_mysql(self) -> None:
        port = servers.serve(self, servers.mysql)
        connectors = [functools.partial(mysql.connector.connect, use_pure=pure, ssl_disabled=True) for pure in (True, False)]
        for connect in pymysql.connect, *connectors:
            self.check(True, query_driver, connect, self.closed, "")
            self.check(False, query_driver, connect, port, "", "stranger")
            for sql, is_outage in {CUT: True, "fail 1053": True, "fail 1054": False, "fail 1062": False}.items():
                self.check(is_outage, query_driver, connect, port, sql)
        self.check(True, query_sqlalchemy, "mysql+pymysql", servers.serve(self, lambda *_: None), "")

    def test_redis(self) -> None:
        def command(port: int, password: str, *words: object) -> None:
            with redis.Redis(HOST, port, password=password, retry=None) as client:
                client.execute_command(*words)

        port = servers.redis(self)
        self.check(True, command, self.closed, PASSWORD, "PING")
        self.check(True, command, port, PASSWORD, "GET", CUT)
        self.check(False, command, port, "wrong", "PING")
        for code, is_outage in {"LOADING": True, "CLUSTERDOWN": True, "MASTERDOWN": True, "WRONGTYPE": False}.items():
            self.check(is_outage, command, port, PASSWORD, "EVAL", f"return redis.error_reply('{code} now')", 0)

    def test_grpc(self) -> None:
        def call(port: int, request: str) -> None:
            with grpc.insecure_channel(f"{HOST}:{port}") as channel:
                channel.unary_unary("/shop/fail")(request.encode())

        async def call_async(port: int, request: str) -> None:
            async with grpc.aio.insecure_channel(f"{HOST}:{port}") as channel:
                await channel.unary_unary("/shop/fail")(request.encode())

        fail = grpc.unary_unary_rpc_method_handler(lambda code, context: context.abort(grpc.StatusCode[code.decode()], "no"))
        server = grpc.server(ThreadPoolExecutor(1), [grpc.method_handlers_generic_handler("shop", {"fail": fail})])
        port = servers.relay(self, server.add_insecure_port(f"{HOST}:0"))
        server.start()
        self.addCleanup(server.stop, 0)
        for client in call, lambda *args: asyncio.run(call_async(*args)):
            self.check(True, client, self.closed, "")
            for request in CUT, "UNAVAILABLE", "DEADLINE_EXCEEDED":
                self.check(True, client, port, request)
            for request in "INVALID_ARGUMENT", "UNAUTHENTICATED", "UNKNOWN":
                self.check(False, client, port, request)

    def test_aws(self) -> None:
        session = boto3.Session("key", "secret", region_name="us-east-1")
        config = botocore.config.Config(retries={"total_max_attempts": 1}, read_timeout=2)

        def list_tables(url: str) -> None:
            session.client("dynamodb", endpoint_url=url, config=config).list_tables()

        def download(url: str) -> None:
            session.client("s3", endpoint_url=url, config=config).get_object(Bucket="shop", Key="a")["Body"].read()

        for call in list_tables, download:
            self.check(True, call, f"http://{HOST}:{self.closed}")
            self.check(True, call, servers.http(self, 200, "{", "cut"))
            for status, is_outage in {0: True, 503: True, 403: False, 404: False}.items():
                self.check(is_outage, call, servers.http(self, status))
        self.check(True, download, servers.http(self, 200, "{", "stall"))
        for code, is_outage in {"ThrottlingException": True, "ConditionalCheckFailedException": False}.items():
            self.check(is_outage, list_tables, servers.http(self, 400, {"__type": code}))

    def test_mcp(self) -> None:
        def call(transport: Callable[[Any], Any], address: object) -> None:
            async def initialize() -> None:
                async with transport(address) as streams, mcp.ClientSession(*streams[:2], timedelta(seconds=2)) as session:
                    await session.initialize()

            asyncio.run(initialize())

        logging.getLogger("mcp").setLevel(logging.CRITICAL)
        for transport in streamable_http_client, sse_client:
            self.check(True, call, transport, f"http://{HOST}:{self.closed}")
            for status, is_outage in {0: True, 503: True, 401: False}.items():
                self.check(is_outage, call, transport, servers.http(self, status))
        self.check(True, call, streamable_http_client, servers.http(self, 200, ": ping\n\n", "cut"))
        self.check(True, call, mcp.stdio_client, mcp.StdioServerParameters(command=sys.executable, args=["-c", "input()"]))
        invalid = {"jsonrpc": "2.0", "id": 0, "error": {"code": -32602, "message": "Connection closed"}}
        self.check(False, call, streamable_http_client, servers.http(self, 200, invalid))


class ModelCalls(Case):
    def calls_for(self, status: int, body: object, end: str = "") -> int:
        requests: list[str] = []
        url = servers.http(self, status, body, end, requests)
        client = self.enterContext(openai.OpenAI(base_url=url, api_key="none", timeout=1, max_retries=0))

        def answer() -> Iterator[str]:
            for chunk in client.chat.completions.create(model="mock", messages=MESSAGES, stream=True):
                yield chunk.choices[0].delta.content

        self.assertEqual(self.start(lambda t: t.stream("answer", answer)).state, "failed")
        return len(requests)

    def test_a_stream_is_paid_for_after_its_first_text(self) -> None:
        text = 'data: {"choices": [{"delta": {"content": "a"}}]}\n\n'
        error = 'data: {"error": {"type": "server_error"}}\n\n'
        for body, end, calls in (text, "stall", 6), (text, "cut", 6), (text + error, "", 6), (error, "", 38):
            with self.subTest(body=body, end=end):
                self.assertEqual(self.calls_for(200, body, end), calls)

    def test_an_oversized_prompt_is_sent_once_in_each_attempt(self) -> None:
        for status, code, calls in (400, "context_length_exceeded", 4), (400, None, 4), (413, "any", 4), (400, "other", 12):
            with self.subTest(status=status, code=code):
                self.assertEqual(self.calls_for(status, {"error": {"type": "invalid_request_error", "code": code}}), calls)


class Tracing(Case):
    def test_each_step_of_the_example_is_one_span(self) -> None:
        exporter = InMemorySpanExporter()
        provider = TracerProvider()
        provider.add_span_processor(SimpleSpanProcessor(exporter))
        trace.set_tracer_provider(provider)
        example = runpy.run_path(str(Path(__file__).resolve().parents[4] / "docs/examples/python/tracing.py"))
        self.app = example["app"]
        run = self.start(lambda t: t.call("ship", example["ship"], "tea", traceparent=f"00-{7:032x}-{9:016x}-01"))
        self.assertEqual(run.result(), "sent a parcel of tea")
        spans = [span for span in exporter.get_finished_spans() if span.context.trace_id == 7]
        names = {span.context.span_id: span.name for span in spans}
        steps = [(span.name, names[span.parent.span_id]) for span in spans if span.parent.span_id != 9]
        self.assertEqual(steps, [("find shelf", "pack"), *((name, "ship:parcel") for name in ("pack", "send"))])
        self.assertEqual([span.name for span in spans if not span.status.is_ok], [])
