// Tells a node's responses from a reverse proxy's own pages, which may have any status.
//
// Before a worker has registered, such a page indicates a wrong address, unless it reports a server failure. Afterwards
// every page is an outage: it neither rejects nor acknowledges a request.
//
// A node's error has a layer and a code. Its other responses have a request ID, but a proxy may
// remove that header or add its own, so the body alone decides for the operations that grant, renew or end a lease.

export const requestId = "x-request-id";
export const nodeFields = ["task_id", "tasks", "leases", "outcomes", "agent_id", "epoch"];
export const leaseOperation = /^\/v1\/(leases(\/\w+)?|tasks\/\w+\/(start|renew|complete|fail|release))$/;
const transient = [429, 502, 503, 504];
const unsupported = [501, 505]; // another kind of server rejects the request every time
const oversized = [413, 414, 431]; // a proxy rejects such a request every time

/** Returns the status that a worker gives a page, so that no caller takes it for a node's 404 or 409. */
export function outageStatus(status: number): number {
  return transient.includes(status) || oversized.includes(status) ? status : 502;
}

/** Returns the retry advice for a page. */
export function retryOf(status: number): "later" | "same_key" | "no" {
  if (status === 429) return "later";
  return status >= 500 && !unsupported.includes(status) ? "same_key" : "no";
}
