// Reads the values that a task, or the runs of a key, have published.

import { isDeepStrictEqual } from "node:util";
import { decode } from "../core/decode.js";
import { WaitTimeoutError } from "../core/errors.js";
import type { PublishedValues, WaitOptions } from "../core/keyed-types.js";
import { toJSON } from "../core/options.js";
import type { Cluster } from "../transport/cluster.js";
import { longPoll } from "./long-poll.js";

interface Page {
  values: Record<string, unknown> | null;
  version: number;
  finished?: boolean;
}

/** `prefix` is the route up to its next query parameter. `publisher` is for errors. */
export function publishedValues(cluster: Cluster, prefix: string, publisher: string): PublishedValues {
  const pathOf = (name: string): string => {
    if (typeof name !== "string" || name === "") throw new TypeError("the name of a published value must be a non-empty string");
    return `${prefix}name=${encodeURIComponent(name)}`;
  };
  const read = ({ values }: Page, name: string): unknown => (values && Object.hasOwn(values, name) ? decode(values, name, cluster.strict) : undefined);
  return {
    get: async <T>(name: string) => read(await cluster.call<Page>("GET", pathOf(name)), name) as T,
    async wait<T>(name: string, value?: T, options: WaitOptions = {}) {
      const wanted = toJSON(value);
      const matches = (page: Page): boolean => (value === undefined ? read(page, name) !== undefined : isDeepStrictEqual(read(page, name), wanted));
      // A version may have 64 bits, and a rounded one would end every poll at once.
      const next = async (last?: Page): Promise<string> => `${pathOf(name)}&after=${last ? await decode(last, "version", false, String) : 0}&`;
      const page = await longPoll<Page>(cluster, next, (each) => each.finished || matches(each), options);
      if (page && matches(page)) return read(page, name) as T;
      const description = value === undefined ? `"${name}"` : `${name}=${JSON.stringify(wanted)}`;
      if (page?.finished) throw new RangeError(`${publisher} has ended without ${description}; see its result`);
      throw new WaitTimeoutError(`${publisher} has not published ${description} in time`);
    },
  };
}
