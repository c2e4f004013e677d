// Connection settings. Options win over QUORATE_*, which wins over the saved login.

import { randomUUID } from "node:crypto";
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join, resolve as absolute } from "node:path";
import { ConfigError } from "./errors.js";
import type { AppOptions } from "./types.js";

const defaultPort = 7700;

export interface Settings {
  urls: string[];
  token: string;
  tokenFile?: string;
  /** Set if the token is a saved login's. */
  tokenLogin?: { name: string; addresses: string[] };
  ca: string;
  cert: string;
  key: string;
  caFromLogin: boolean;
  /** No option, variable or login gave an address. */
  defaultAddress: boolean;
}

interface Login {
  api?: string[];
  authority?: string;
  tls_ca?: string;
  token?: string;
}

interface Logins {
  last?: string;
  clusters: Record<string, Login>;
}

/** Unless a login is named, a saved token is used only for an address that was saved with it. */
export function resolve(o: AppOptions): Settings {
  const env = o.login ? {} : process.env; // as with the CLI's --login
  const api = o.api?.length ? o.api : (env.QUORATE_API ?? "");
  const addresses = (typeof api === "string" ? api.split(",") : api).map((a) => a.trim()).filter(Boolean);
  const saved = findLogin(o.login || env.QUORATE_LOGIN, addresses);
  const ownCA = o.ca || env.QUORATE_TLS_CA;
  const ca = (ownCA || saved.tls_ca || saved.authority || "").trim();
  const { QUORATE_TLS_CERT: cert = "", QUORATE_TLS_KEY: key = "" } = process.env;
  if (!cert !== !key) throw new ConfigError("QUORATE_TLS_CERT and QUORATE_TLS_KEY must be used together");
  const fixedToken = o.token || env.QUORATE_TOKEN;
  const tokenFile = !fixedToken && env.QUORATE_TOKEN_FILE ? absolute(env.QUORATE_TOKEN_FILE) : undefined;
  const ownToken = tokenFile ? readTokenFile(tokenFile) : fixedToken;
  const tokenLogin = !ownToken && saved.api ? { name: saved.name, addresses: saved.api } : undefined;
  const token = (ownToken || saved.token || "").replace(/\s/g, "");
  if (/[^!-~]/.test(token)) throw new ConfigError("the token contains characters that are not ASCII; copy it again");
  const given = addresses.length ? addresses : (saved.api ?? []);
  const defaultAddress = given.length === 0;
  const urls = (defaultAddress ? [`http://127.0.0.1:${defaultPort}`] : given).map((a) => baseURL(a, ca || cert ? "https" : "http"));
  const plain = urls.find((url) => url.startsWith("http:"));
  if (ca && plain) throw new ConfigError(`${plain} does not use TLS, so the CA ${ca} cannot be checked; use https://`);
  return { urls, token, tokenFile, tokenLogin, ca, cert, key, caFromLogin: !ownCA, defaultAddress };
}

function readTokenFile(path: string): string {
  let token: string;
  try {
    token = readFileSync(path, "utf8").replace(/\s/g, "");
  } catch (e) {
    throw new ConfigError(`cannot read QUORATE_TOKEN_FILE: ${(e as Error).message}`);
  }
  if (!/^[!-~]+$/.test(token)) throw new ConfigError(`${path} contains no token; save the output of \`quorate token create\` in it`);
  return token;
}

/** Returns the token that is now in the file, or saved for the same cluster. */
export function reloadToken({ tokenFile, tokenLogin }: Settings): string | undefined {
  try {
    if (!tokenLogin) return tokenFile && readTokenFile(tokenFile);
    const { api, token } = findLogin(tokenLogin.name, tokenLogin.addresses);
    const wanted = tokenLogin.addresses.map(hostPort);
    return api?.some((a) => wanted.includes(hostPort(a))) ? token?.replace(/\s/g, "") : undefined;
  } catch { // the file may be missing or empty while it is replaced
    return undefined;
  }
}

function baseURL(address: string, scheme: string): string {
  let text = address.replace(/\/+$/, "");
  if (/^\d+$/.test(text)) text = `127.0.0.1:${text}`;
  if (!text.includes("://")) text = `${scheme}://${text}${/:[^\]]*$/.test(text) ? "" : `:${defaultPort}`}`;
  const url = URL.canParse(text) && !text.includes("://unix:") ? new URL(text) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.search) {
    throw new ConfigError(`invalid node address "${address}": use http://HOST:PORT or https://HOST:PORT`);
  }
  return url.origin + url.pathname.replace(/\/$/, "");
}

function loginsFile(): string {
  const base = process.platform === "darwin"
    ? join(homedir(), "Library", "Application Support")
    : process.env[process.platform === "win32" ? "APPDATA" : "XDG_CONFIG_HOME"] || join(homedir(), ".config");
  return join(base, "quorate", "logins.json");
}

function readLogins(): Logins {
  try {
    const logins = JSON.parse(readFileSync(loginsFile(), "utf8").replace(/^\uFEFF/, "")) as Logins;
    return { ...logins, clusters: logins.clusters ?? {} };
  } catch (e) {
    if (["ENOENT", "ENOTDIR"].includes((e as NodeJS.ErrnoException).code ?? "")) return { clusters: {} };
    const reason = e instanceof SyntaxError ? "it is not JSON" : (e as Error).message; // a SyntaxError could quote a token
    throw new ConfigError(`${loginsFile()}: ${reason}; fix the file, or delete it and log in again`);
  }
}

function findLogin(name: string | undefined, addresses: string[]): Login & { name: string } {
  const { last = "", clusters } = readLogins();
  if (name && !Object.hasOwn(clusters, name)) throw new ConfigError(`no saved login is named "${name}"; run \`quorate login\` to list them`);
  if (name || addresses.length === 0) return { ...clusters[name || last], name: name || last };
  const wanted = addresses.map(hostPort);
  const found = Object.keys(clusters).find((key) => clusters[key].api?.some((a) => wanted.includes(hostPort(a)))) ?? "";
  return { ...clusters[found], name: found };
}

function hostPort(address: string): string {
  return address.replace(/^.*:\/\//, "").split("/")[0].toLowerCase();
}

/** Replaces a CA fingerprint in the saved logins after a key rotation. */
export function saveFingerprint(old: string, next: string): void {
  const logins = readLogins();
  const outdated = Object.values(logins.clusters).filter((login) => login.authority === old);
  if (outdated.length === 0) return;
  for (const login of outdated) login.authority = next;
  const temporary = join(dirname(loginsFile()), `.quorate-${randomUUID()}`);
  writeFileSync(temporary, JSON.stringify(logins, null, 2), { mode: 0o600, flush: true });
  renameSync(temporary, loginsFile());
}
