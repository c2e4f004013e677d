// Which errors of real clients a step waits out.

import assert from "node:assert/strict";
import { test } from "node:test";
import { promisify } from "node:util";
import { DynamoDBClient, ListTablesCommand } from "@aws-sdk/client-dynamodb";
import grpc from "@grpc/grpc-js";
import { Client as McpClient } from "@modelcontextprotocol/sdk/client/index.js";
import { SSEClientTransport } from "@modelcontextprotocol/sdk/client/sse.js";
import { StdioClientTransport } from "@modelcontextprotocol/sdk/client/stdio.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
import Redis from "ioredis";
import mysql from "mysql2/promise";
import pg from "pg";
import postgres from "postgres";
import { App } from "quorate";
import { runTask } from "quorate/testing";
import { createClient } from "redis";
import {
  afterRequest, close, grpcCut, host, mysqlError, mysqlServer, postgresError, postgresServer, redisError, redisServer, refuses, reset, responds, stall,
} from "./servers.mjs";

process.env.AWS_EC2_METADATA_DISABLED = "true";

const ignore = () => {};
const same = (bytes) => bytes;

const grpcStatus = (code) => async (c) => {
  const server = new grpc.Server();
  server.register("/shop/get", (_, respond) => respond({ code }), same, same, "unary");
  c.after(() => server.forceShutdown());
  return promisify(server.bindAsync).call(server, `${host}:0`, grpc.ServerCredentials.createInsecure());
};

function callMcp(transport, timeout) {
  const client = new McpClient({ name: "test", version: "1" });
  return client.connect(transport, { timeout }).finally(() => client.close());
}

const cut = (server) => ({ refuses, closes: server(close), resets: server(reset) });
const byCode = (codes, server) => Object.fromEntries(codes.map((code) => [`returns ${code}`, server(code)]));
const postgresCodes = (...codes) => byCode(codes, (code) => postgresServer(postgresError(code)));
const mysqlCodes = (...codes) => byCode(codes, (code) => mysqlServer(mysqlError(code)));
const redisCodes = (...codes) => byCode(codes, (code) => redisServer(redisError(code)));
const awsCodes = (...codes) => byCode(codes, (code) => responds(400, { __type: code }));
const redisCases = { outages: { ...cut(redisServer), ...redisCodes("LOADING") }, others: redisCodes("WRONGTYPE", "WRONGPASS") };
const postgresMistakes = postgresCodes("23505", "42601", "28P01", "08P01");

const clients = {
  pg: {
    call(port) {
      const pool = new pg.Pool({ host, port, user: "test" }).on("error", ignore);
      return pool.query("select 1").finally(() => pool.end());
    },
    outages: { refuses, resets: postgresServer(reset), ...postgresCodes("57P01", "57P03", "53300") },
    others: postgresMistakes,
  },
  postgres: {
    call(port) {
      const sql = postgres({ host, port, user: "test", fetch_types: false });
      return sql`select 1`.simple().finally(() => sql.end({ timeout: 0 }));
    },
    outages: { ...cut(postgresServer), ...postgresCodes("57P01", "53300") },
    others: postgresMistakes,
  },
  mysql2: {
    async call(port) {
      const connection = await mysql.createConnection({ host, port, user: "test" });
      return connection.query("select 1").finally(() => connection.destroy());
    },
    outages: { ...cut(mysqlServer), ...mysqlCodes(1040, 1053) },
    others: mysqlCodes(1062, 1064, 1045),
  },
  redis: {
    async call(port) {
      const socket = { host, port, reconnectStrategy: () => new Error("no further try") };
      const client = await createClient({ socket, RESP: 2 }).on("error", ignore).connect();
      return client.get("key").finally(() => client.isOpen && client.destroy());
    },
    ...redisCases,
  },
  ioredis: {
    call(port) {
      const client = new Redis({ host, port, protocol: 2, maxRetriesPerRequest: 0, enableReadyCheck: false }).on("error", ignore);
      return client.get("key").finally(() => client.disconnect());
    },
    ...redisCases,
  },
  gRPC: {
    call(port, timeout) {
      const client = new grpc.Client(`${host}:${port}`, grpc.credentials.createInsecure(), { "grpc.enable_http_proxy": 0 });
      const options = { deadline: Date.now() + timeout };
      return promisify(client.makeUnaryRequest).call(client, "/shop/get", same, same, Buffer.alloc(0), options).finally(() => client.close());
    },
    outages: { ...cut(afterRequest), stalls: afterRequest(stall), "is cut during a call": grpcCut, ...byCode([14], grpcStatus) },
    others: byCode([3, 5, 16], grpcStatus),
  },
  AWS: {
    call: (port, requestTimeout) => new DynamoDBClient({
      endpoint: `http://${host}:${port}`, region: "test", credentials: { accessKeyId: "test", secretAccessKey: "test" }, defaultsMode: "standard",
      maxAttempts: 1, requestHandler: { requestTimeout, throwOnRequestTimeout: true },
    }).send(new ListTablesCommand()),
    outages: {
      ...cut(afterRequest), ...byCode([503], responds), ...awsCodes("ThrottlingException", "ProvisionedThroughputExceededException"),
      stalls: afterRequest(stall), "is cut during a response": afterRequest((socket) => socket.end("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{")),
    },
    others: awsCodes("ConditionalCheckFailedException", "UnrecognizedClientException"),
  },
  "MCP over HTTP": {
    call: (port, timeout) => callMcp(new StreamableHTTPClientTransport(new URL(`http://${host}:${port}`)), timeout),
    outages: { ...cut(afterRequest), stalls: afterRequest(stall), ...byCode([503], responds) },
    others: { ...byCode([401], responds), "rejects the parameters": responds(200, { jsonrpc: "2.0", id: 0, error: { code: -32602, message: "no" } }) },
  },
  "MCP over SSE": {
    call: (port) => callMcp(new SSEClientTransport(new URL(`http://${host}:${port}`))),
    outages: { refuses, ...byCode([503], responds) },
    others: byCode([404], responds),
  },
  "MCP over stdio": {
    call: (command) => callMcp(new StdioClientTransport({ command, args: ["-e", "process.stdin.once('data', () => process.exit())"] })),
    outages: { exits: () => process.execPath },
    others: { "is not installed": () => "./no-such-server" },
  },
};

/** Returns whether a step outlasts more failures with this error than its retries allow. */
async function isWaitedOut(error, isOutage) {
  const app = new App({ api: "http://quorate.invalid", outageWait: "10m", isOutage });
  let calls = 0;
  const task = app.task("call:service", (t) => t.step("call", () => ++calls > 5 || Promise.reject(error)).catch(() => false));
  return (await runTask(app, task)).result();
}

for (const [client, { call, outages, others }] of Object.entries(clients)) {
  for (const [name, serve] of Object.entries({ ...outages, ...others })) {
    test(`${client}: a server that ${name} is ${name in outages ? "an" : "no"} outage`, { timeout: 60_000 }, async (c) => {
      const error = await call(await serve(c), name === "stalls" ? 50 : 60_000).then(assert.fail, (e) => e);
      assert.equal(await isWaitedOut(error), name in outages, error);
    });
  }
}

test("pg: isOutage can add a closed connection, whose error has neither a class nor a code", async (c) => {
  const error = await clients.pg.call(await postgresServer(close)(c)).then(assert.fail, (e) => e);
  assert.equal(await isWaitedOut(error, (e) => e.message === "Connection terminated unexpectedly" || undefined), true);
});
