// Opens connections to nodes, through a forward proxy or directly. node/client/internal/netdial explains the rules.

import net from "node:net";
import tls from "node:tls";
import { type ForwardProxy, proxyFor, type Target } from "./forward-proxy.js";
import { ConnectError, type Trust } from "./tls.js";

const connectMs = 5000;
const maxLookupMs = 30_000;
const headStartMs = 1000; // of the tunnel, and the pause between direct tries while it is pending
const directGraceMs = 10_000; // how long direct connections fail before the proxy is tried again
const maxHeadBytes = 64 << 10; // of a response to CONNECT or to the health check
const checkId = "quorate-route-check"; // the request ID of the health check; a node returns it, unlike a proxy's own page

/** The proxy requires other credentials. */
class CredentialsError extends Error {}

/** Opens the connections of one cluster. Its timers and sockets do not keep the process alive; a pending request does. */
export class Dialer {
  /** The timeout of a lookup or a tunnel once one was slow. Requests get that much longer. */
  lookupMs = 0;
  private readonly env = { ...process.env };
  private directWon = false;
  /** The first failure of the direct route since a node last responded. */
  private failingSince = Infinity;
  /** The addresses whose last tunnel led to a node. */
  private readonly checked = new Set<string>();

  constructor(private readonly trust: Trust) {}

  responded(): void {
    this.failingSince = Infinity;
  }

  async connect(target: Target): Promise<net.Socket> {
    const proxy = proxyFor(this.env, target);
    const staysDirect = this.directWon && performance.now() - this.failingSince < directGraceMs;
    if (proxy?.host && !staysDirect) return this.choose(target, proxy);
    try {
      const socket = await this.direct(target, new AbortController());
      this.responded();
      return socket;
    } catch (e) {
      this.failingSince = Math.min(this.failingSince, performance.now());
      if (proxy && !proxy.host) {
        (e as Error).message += `; ${proxy.variable} was ignored, because it does not have the form http[s]://[USER:PASSWORD@]HOST:PORT`;
      }
      throw e;
    }
  }

  private async choose(target: Target, proxy: ForwardProxy): Promise<net.Socket> {
    if (target.secure || this.checked.has(addressOf(target))) return this.race(target, proxy);
    try {
      const socket = await this.direct(target, new AbortController()); // first, because the proxy could read the token
      this.directWon = true;
      this.responded();
      return socket;
    } catch (e) {
      return this.race(target, proxy, e as Error);
    }
  }

  private race(target: Target, proxy: ForwardProxy, directError?: Error): Promise<net.Socket> {
    return new Promise((resolve, reject) => {
      const tunnel = new AbortController();
      let direct: AbortController | undefined;
      let tunnelError: Error | undefined;
      let timer: NodeJS.Timeout | undefined;
      let ended = false;
      const end = (): void => {
        ended = true;
        clearTimeout(timer);
        tunnel.abort(new ConnectError("abandoned"));
        direct?.abort(new ConnectError("abandoned"));
      };
      const win = (isDirect: boolean, socket: net.Socket): void => {
        if (ended) return void socket.destroy();
        end();
        this.directWon = isDirect;
        this.responded();
        resolve(socket);
      };
      /** Fails if both routes have. Otherwise, starts the direct route after the delay. */
      const proceed = (delayMs: number): void => {
        if (ended) return;
        if (tunnelError && directError) {
          end();
          return reject(explained(directError, tunnelError, target, proxy));
        }
        clearTimeout(timer);
        if (!direct) timer = setTimeout(startDirect, delayMs).unref();
      };
      const startDirect = (): void => {
        direct = new AbortController();
        this.direct(target, direct).then((socket) => win(true, socket), (e: Error) => {
          direct = undefined;
          directError = e;
          proceed(headStartMs);
        });
      };
      this.tunnel(target, proxy, tunnel).then((socket) => win(false, socket), (e: Error) => {
        tunnelError = e;
        proceed(0);
      });
      proceed(headStartMs);
    });
  }

  private async direct({ secure, host, port }: Target, route: AbortController): Promise<net.Socket> {
    const began = performance.now();
    let neededMs = 0;
    const expire = (): void => route.abort(new ConnectError("timed out"));
    let timer = net.isIP(host) ? setTimeout(expire, connectMs).unref() : this.lookupTimer(route);
    const onLookup = (): void => {
      neededMs = performance.now() - began;
      clearTimeout(timer);
      if (!route.signal.aborted) timer = setTimeout(expire, connectMs).unref();
    };
    try {
      const socket = await this.trust.connect(secure, host, port, { signal: route.signal, onLookup });
      this.fit(neededMs);
      return socket;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Ends a route that may be waiting for a name server, and gives the next try twice as long. */
  private lookupTimer(route: AbortController): NodeJS.Timeout {
    const timeoutMs = this.lookupMs || connectMs;
    return setTimeout(() => {
      this.lookupMs = Math.max(this.lookupMs, Math.min(2 * timeoutMs, maxLookupMs));
      route.abort(new ConnectError("timed out"));
    }, timeoutMs).unref();
  }

  private fit(neededMs: number): void {
    this.lookupMs = 2 * neededMs > connectMs ? Math.min(2 * neededMs, maxLookupMs) : 0;
  }

  private async tunnel(target: Target, proxy: ForwardProxy, route: AbortController): Promise<net.Socket> {
    const began = performance.now();
    const timer = this.lookupTimer(route);
    const address = addressOf(target);
    try {
      let socket = await this.openTunnel(target, proxy, route.signal);
      if (!this.checked.has(address) && !await check(socket, target, route.signal)) {
        socket = await this.openTunnel(target, proxy, route.signal);
      }
      this.checked.add(address);
      this.fit(performance.now() - began);
      return socket;
    } catch (e) {
      this.checked.delete(address);
      throw e;
    } finally {
      clearTimeout(timer);
    }
  }

  private async openTunnel(target: Target, proxy: ForwardProxy, signal: AbortSignal): Promise<net.Socket> {
    const { host, port } = proxy;
    const tunnel = proxy.secure ? tls.connect({ host, port, servername: net.isIP(host) ? undefined : host }) : net.connect({ host, port });
    tunnel.unref().on("error", () => {}); // its user reports them
    const address = addressOf(target);
    const authorization = proxy.authorization && `Proxy-Authorization: ${proxy.authorization}\r\n`;
    const { status } = await exchange(tunnel, `CONNECT ${address} HTTP/1.1\r\nHost: ${address}\r\n${authorization}`, signal);
    if (status < 200 || status >= 300) {
      tunnel.destroy();
      const message = `CONNECT returned status ${status}`;
      throw [401, 407].includes(status) ? new CredentialsError(message) : new Error(message);
    }
    return this.trust.connect(target.secure, target.host, target.port, { signal, tunnel });
  }
}

/** Throws unless a tunnel leads to a node, or over TLS to a reverse proxy that may hide its health check.
 * Returns whether the connection is still open. */
async function check(socket: net.Socket, target: Target, signal: AbortSignal): Promise<boolean> {
  const { status, head } = await exchange(socket, `HEAD /healthz HTTP/1.1\r\nHost: ${addressOf(target)}\r\nX-Request-Id: ${checkId}\r\n`, signal);
  const fromNode = head.toLowerCase().includes(`\nx-request-id: ${checkId}\r`) || head.includes("application/problem+json");
  if (!fromNode && !(target.secure && [200, 401, 404].includes(status))) {
    socket.destroy();
    throw new Error(`/healthz returned status ${status}, but not from a node`);
  }
  if (/^HTTP\/1\.0|\nconnection: *close/i.test(head)) socket.destroy();
  return !socket.destroyed;
}

/** Sends a request without a body, and returns the status and the header of the response. A failure destroys the socket. */
function exchange(socket: net.Socket, request: string, signal: AbortSignal): Promise<{ status: number; head: string }> {
  return new Promise((resolve, reject) => {
    let head = "";
    const fail = (e: Error): void => {
      signal.removeEventListener("abort", onAbort);
      socket.destroy();
      reject(e);
    };
    const onAbort = (): void => fail(signal.reason);
    const onGarbage = (): void => fail(new Error("no HTTP response"));
    const onData = (chunk: Buffer): void => {
      head += chunk.toString("latin1");
      if (!head.includes("\r\n\r\n") && head.length <= maxHeadBytes) return;
      const status = /^HTTP\/1\.\d (\d{3})/.exec(head)?.[1];
      if (!status || head.length > maxHeadBytes) return onGarbage();
      signal.removeEventListener("abort", onAbort);
      socket.off("data", onData).off("error", fail).off("close", onGarbage);
      resolve({ status: Number(status), head });
    };
    signal.addEventListener("abort", onAbort);
    socket.on("data", onData).on("error", fail).on("close", onGarbage).write(`${request}\r\n`);
    if (signal.aborted) onAbort();
  });
}

/** Adds the proxy's failure and the remedy to the error of the direct route, whose class decides about retries. */
function explained(direct: Error, tunnel: NodeJS.ErrnoException, target: Target, proxy: ForwardProxy): Error {
  const cause = tunnel.message || tunnel.code;
  const remedy = tunnel instanceof CredentialsError
    ? `the proxy requires valid credentials: check USER:PASSWORD in ${proxy.variable}`
    : `if the node is running, let the proxy allow CONNECT to ${addressOf(target)} without TLS inspection, or list the host in NO_PROXY`;
  direct.message = `proxy ${addressOf(proxy)} (${proxy.variable}): ${cause}; direct connection: ${direct.message}; ${remedy}`;
  return direct;
}

function addressOf({ host, port }: Target): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}
