// The test runner's copy of the cluster's rules for customers. Its only token may name any customer.

import type { Problem } from "../core/errors.js";

/** Returns the rejection of a request whose customer is not that of `owner`, if both have one. */
export function customerConflict(customer: string | undefined, other: string | undefined, owner: string): Problem | undefined {
  if (!customer || !other || customer === other) return undefined;
  return { code: "customer_differs", status: 422, detail: `the request is for the customer "${customer}", but ${owner} belongs to "${other}"` };
}
