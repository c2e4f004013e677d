// Loopback servers that fail in chosen ways. Each function returns a port, and the server ends with the test `c`.

import { once } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import net from "node:net";

export const host = "127.0.0.1";

async function listen(c, server) {
  const sockets = [];
  server.on("connection", (socket) => sockets.push(socket.on("error", () => {})));
  await once(server.listen(0, host), "listening");
  c.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return server.address().port;
}

export const serveHTTP = (c, handle) => listen(c, http.createServer(handle));
const serveTCP = (c, handle) => listen(c, net.createServer(handle));

export async function refuses(c) {
  const server = net.createServer();
  const port = await listen(c, server);
  await once(server.close(), "close");
  return port;
}

export const close = (socket) => socket.end();
export const reset = (socket) => socket.resetAndDestroy();
export const stall = () => {};

export const afterRequest = (act) => (c) => serveTCP(c, (socket) => socket.once("data", () => act(socket)));

export const responds = (status, body = {}) => (c) => serveHTTP(c, (_, response) => {
  response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
});

const postgresMessage = (type, body) => `${type}\0\0\0${String.fromCharCode(body.length + 4)}${body}`;
const postgresReady = postgresMessage("Z", "I");

export const postgresError = (code) => (socket) => socket.write(postgresMessage("E", `SERROR\0VERROR\0C${code}\0Mno\0\0`) + postgresReady);

/** Accepts the login, and acts on the first query. */
export const postgresServer = (act) => afterRequest((socket) => {
  socket.write(postgresMessage("R", "\0\0\0\0") + postgresReady);
  socket.once("data", () => act(socket));
});

const mysqlPacket = (sequence, body) => Buffer.from(String.fromCharCode(body.length, 0, 0, sequence) + body, "latin1");
const mysqlGreeting = `\n8.0.0\0\x01\0\0\0${"s".repeat(8)}\0\x00\x82\x21\x02\0\0\0\0${"\0".repeat(10)}${"s".repeat(12)}\0`;

export const mysqlError = (number) => (socket) => socket.write(mysqlPacket(1, `${String.fromCharCode(0xff, number & 0xff, number >> 8)}#HY000no`));

/** Accepts the login, and acts on the first query. */
export const mysqlServer = (act) => (c) => serveTCP(c, (socket) => {
  socket.write(mysqlPacket(0, mysqlGreeting));
  socket.once("data", () => {
    socket.write(mysqlPacket(2, "\0\0\0\x02\0\0\0"));
    socket.once("data", () => act(socket));
  });
});

export const redisError = (code) => (socket) => socket.write(`-${code} no\r\n`);

/** Acts on GET, and acknowledges other commands. */
export const redisServer = (act) => (c) => serveTCP(c, (socket) => socket.on("data", (data) => {
  for (const [, command] of String(data).matchAll(/\*\d+\r\n\$\d+\r\n(\w+)/g)) {
    if (command.toUpperCase() === "GET") act(socket);
    else socket.write("+OK\r\n");
  }
}));

export function grpcCut(c) {
  let connection;
  const server = http2.createServer().on("stream", (stream) => {
    stream.on("error", () => {});
    connection.destroy();
  });
  return listen(c, server.on("connection", (socket) => { connection = socket; }));
}
