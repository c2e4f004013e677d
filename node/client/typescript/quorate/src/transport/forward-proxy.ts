// Reads HTTPS_PROXY, HTTP_PROXY and NO_PROXY. node/client/internal/netdial has the same rule, and the table that tests it.

import net from "node:net";

/** A node's address. An IPv6 host has no brackets. */
export interface Target {
  secure: boolean;
  host: string;
  port: number;
}

/** The host is empty if the variable is malformed. */
export interface ForwardProxy extends Target {
  variable: string;
  authorization: string;
}

const proxyURL = /^(?:(https?):\/\/)?(?:([^/]*)@)?(\[[0-9a-f:.]+\]|[\w.-]+)(?::(\d{1,5}))?(?:\/[^@]*)?$/i;
const entryAndPort = /^(\[.*\]|[^:]*):(\d+)$/;
const maxPort = 65535;
const local = ["localhost", "127.0.0.0/8", "0.0.0.0", "::1", "::"];

/** Returns the proxy for a node's address. */
export function proxyFor(env: Record<string, string | undefined>, { secure, host, port }: Target): ForwardProxy | undefined {
  const names = secure ? ["https_proxy", "HTTPS_PROXY"] : ["http_proxy", "HTTP_PROXY"];
  if (env.REQUEST_METHOD && !secure) names.pop(); // CGI sets HTTP_PROXY from a request's header
  const variable = [...names, "all_proxy", "ALL_PROXY"].find((name) => env[name]?.trim());
  if (!variable) return undefined;
  const entries = (env.no_proxy || env.NO_PROXY || "").toLowerCase().match(/[^\s,]+/g) ?? [];
  const name = host.toLowerCase().replace(/\.$/, "");
  if ([...local, ...entries].some((entry) => excludes(entry, name, port))) return undefined;
  return parse(variable, env[variable]?.trim() ?? "");
}

function parse(variable: string, value: string): ForwardProxy {
  const [, scheme = "", user = "", host = "", port = ""] = proxyURL.exec(value) ?? [];
  const secure = scheme.toLowerCase() === "https";
  const bytes = Buffer.from(user.includes(":") ? user : `${user}:`).toString("latin1")
    .replace(/%([0-9a-f]{2})/gi, (_, code: string) => String.fromCharCode(parseInt(code, 16)));
  return {
    variable,
    secure,
    host: Number(port) > maxPort ? "" : withoutBrackets(host),
    port: Number(port || (secure ? 443 : 80)),
    authorization: user && `Basic ${Buffer.from(bytes, "latin1").toString("base64")}`,
  };
}

/** Returns whether an entry of NO_PROXY matches a node. */
function excludes(entry: string, host: string, port: number): boolean {
  const [, pattern = entry, onlyPort = String(port)] = entryAndPort.exec(entry) ?? [];
  if (onlyPort !== String(port)) return false;
  if (pattern === "*") return true;
  if (!net.isIP(host)) {
    const domain = pattern.replace(/^[*.]+|[*.]+$/g, "");
    return host === domain || host.endsWith(`.${domain}`);
  }
  const [, network = "", prefix] = /^([^/]*)(?:\/(\d+))?$/.exec(withoutBrackets(pattern)) ?? [];
  const width = net.isIPv6(network) ? 128 : 32;
  const bits = Number(prefix ?? width);
  const otherFamily = net.isIPv6(network) && net.isIPv4(host);
  if (!net.isIP(network) || bits > width || otherFamily) return false;
  const list = new net.BlockList();
  list.addSubnet(network, bits, familyOf(network));
  return list.check(host, familyOf(host));
}

function familyOf(address: string): net.IPVersion {
  return net.isIPv6(address) ? "ipv6" : "ipv4";
}

export function withoutBrackets(host: string): string {
  return host.replace(/^\[|\]$/g, "");
}
