// Opens connections, verified against Node.js's roots, a PEM file or a pinned CA fingerprint.
// A fingerprint is the hash of a CA's public key. A socket is returned only after its check,
// so no request can be written to an unverified server.

import { createHash, type X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import net from "node:net";
import tls from "node:tls";
import { saveFingerprint, type Settings } from "../core/config.js";
import { describe } from "../core/error-text.js";
import { ConfigError } from "../core/errors.js";
import type { Logger } from "../core/types.js";

const serverAuth = "1.3.6.1.5.5.7.3.1";

/** No connection was made, so no request was sent. */
export class ConnectError extends Error {}

/** The TLS handshake or the check of the server's certificate failed. */
export class UntrustedError extends ConnectError {}

/** How to reach a node, and for how long to try. */
export interface Route {
  signal: AbortSignal;
  /** An open connection to the node, in place of a new one. */
  tunnel?: net.Socket;
  /** Called when the host's name is resolved. */
  onLookup?: () => void;
}

export class Trust {
  private pin = "";
  private readonly context: tls.SecureContext;

  constructor(private readonly settings: Settings, private readonly logger: Logger) {
    const { ca, cert, key } = settings;
    if (/^sha256:/i.test(ca)) this.pin = ca.toLowerCase();
    if (this.pin && !/^sha256:[0-9a-f]{64}$/.test(this.pin)) {
      throw new ConfigError(`"${ca}" is not a CA fingerprint: use sha256: followed by 64 hexadecimal digits`);
    }
    const files = [this.pin ? "" : ca, cert, key];
    try {
      const [roots, certificate, privateKey] = files.map((file) => (file ? readFileSync(file, "utf8") : undefined));
      if (roots?.includes("BEGIN CERTIFICATE") === false) throw new Error("it contains no PEM certificate");
      this.context = tls.createSecureContext({ ca: roots, cert: certificate, key: privateKey, minVersion: this.pin ? "TLSv1.3" : "TLSv1.2" });
    } catch (e) {
      throw new ConfigError(`cannot load ${files.filter(Boolean).join(", ")}: ${describe(e)}`);
    }
  }

  connect(secure: boolean, host: string, port: number, { signal, tunnel, onLookup }: Route): Promise<net.Socket> {
    return new Promise((resolve, reject) => {
      const servername = net.isIP(host) ? undefined : host;
      // A node that also has a certificate from another CA presents its cluster's for this protocol name.
      const ALPNProtocols = this.pin ? [`quorate-ca/${this.pin.slice("sha256:".length).slice(0, 16)}`, "http/1.1"] : undefined;
      const socket = secure
        ? tls.connect({ socket: tunnel, host, port, servername, ALPNProtocols, secureContext: this.context, rejectUnauthorized: !this.pin })
        : tunnel ?? net.connect({ host, port });
      socket.unref(); // the timer of a pending request keeps the process alive
      const fail = (error: ConnectError): void => {
        signal.removeEventListener("abort", onAbort);
        socket.destroy();
        reject(error);
      };
      const onAbort = (): void => fail(signal.reason);
      const onError = (e: NodeJS.ErrnoException): void => {
        const untrusted = socket instanceof tls.TLSSocket && (socket.authorizationError || e.code?.startsWith("ERR_SSL"));
        fail(new (untrusted ? UntrustedError : ConnectError)(e.message.trim() || e.code));
      };
      const onConnect = (): void => {
        try {
          if (this.pin) this.follow(verify(this.pin, chainOf(socket as tls.TLSSocket)));
        } catch (e) {
          return fail(new UntrustedError((e as Error).message));
        }
        signal.removeEventListener("abort", onAbort);
        resolve(socket.off("error", onError).setNoDelay().setKeepAlive(true, 15_000));
      };
      signal.addEventListener("abort", onAbort);
      socket.on("error", onError).once("lookup", () => onLookup?.());
      if (signal.aborted) onAbort();
      else if (socket === tunnel) onConnect();
      else socket.once(secure ? "secureConnect" : "connect", onConnect);
    });
  }

  /** Moves the pin to a newer CA that the pinned one has signed. */
  private follow(pin: string): void {
    const old = this.pin;
    this.pin = pin;
    try {
      if (pin !== old && this.settings.caFromLogin) saveFingerprint(old, pin);
    } catch (e) {
      this.logger.warn(`quorate: cannot save the cluster's new CA fingerprint: ${describe(e)}`);
    }
  }
}

function chainOf(socket: tls.TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  for (let c = socket.getPeerX509Certificate(); c && !chain.includes(c); c = c.issuerCertificate) chain.push(c);
  return chain;
}

function fingerprint(certificate: X509Certificate): string {
  return `sha256:${createHash("sha256").update(certificate.publicKey.export({ type: "spki", format: "der" })).digest("hex")}`;
}

/** Returns the fingerprint of the CA that issued the server's certificate, if the pinned CA is that CA or has signed it.
 * Host names are not checked, because the CA issues certificates only to the cluster's nodes. */
function verify(pin: string, [leaf, ...rest]: X509Certificate[]): string {
  const authorities = rest.filter((c) => c.ca);
  if (authorities.length === 0) throw new Error("the server sent no CA certificate: its cluster has no key, or a proxy is terminating TLS");
  const trusted = new Set(authorities.filter((c) => fingerprint(c) === pin));
  if (trusted.size === 0) throw new Error(`the server belongs to another cluster: its CA is ${fingerprint(authorities[0])}, not ${pin}`);
  if (!current(leaf)) throw new Error(`the server's certificate is valid from ${leaf.validFrom} to ${leaf.validTo}: check both clocks`);
  for (const ca of trusted) { // also visits the CAs added below
    if (leaf.keyUsage?.includes(serverAuth) && leaf.verify(ca.publicKey)) return fingerprint(ca);
    for (const next of authorities) if (current(next) && next.verify(ca.publicKey)) trusted.add(next);
  }
  throw new Error(`the server's certificate is not signed by the CA ${pin}`);
}

function current(certificate: X509Certificate): boolean {
  return Date.parse(certificate.validFrom) <= Date.now() && Date.now() <= Date.parse(certificate.validTo);
}
