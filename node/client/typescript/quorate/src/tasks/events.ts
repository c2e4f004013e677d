// Reads a task's stream of server-sent events, and resumes it at any node.

import { parseJSON } from "../core/decode.js";
import { QuorateError } from "../core/errors.js";
import type { StreamEvent } from "../core/step-types.js";
import { after, pause, Scope } from "../core/timers.js";
import type { Cluster } from "../transport/cluster.js";

const silenceMs = 45_000; // several heartbeats
const reconnectMs = 100;

/** An incremental parser of text/event-stream. An event that the connection's end cuts off is never returned. */
export class EventParser {
  private line = "";
  private afterCR = false;
  private type = "";
  private data?: string;

  constructor(private id: string) {}

  /** Returns the events that the text completes. */
  push(text: string): { id: string; type: string; data: string }[] {
    if (text === "") return [];
    const lines = (this.afterCR && text[0] === "\n" ? text.slice(1) : text).split(/\r\n|\n|\r/);
    this.afterCR = text.endsWith("\r");
    lines[0] = this.line + lines[0];
    this.line = lines.pop() as string;
    const events = [];
    for (const line of lines) {
      if (line === "") {
        if (this.data !== undefined) events.push({ id: this.id, type: this.type || "message", data: this.data });
        [this.type, this.data] = ["", undefined];
        continue;
      }
      const colon = line.includes(":") ? line.indexOf(":") : line.length;
      const [field, value] = [line.slice(0, colon), line.slice(line[colon + 1] === " " ? colon + 2 : colon + 1)];
      if (field === "id") this.id = value;
      else if (field === "event") this.type = value;
      else if (field === "data") this.data = this.data === undefined ? value : `${this.data}\n${value}`;
    }
    return events;
  }
}

/** Yields each event once, through any outage, until the task ends. */
export async function* events(cluster: Cluster, path: string, last: string, signal?: AbortSignal): AsyncGenerator<StreamEvent> {
  for (;;) {
    const connection = new Scope(signal);
    const parser = new EventParser(last);
    let cancel = (): void => {};
    let node = cluster.current;
    try {
      const opened = await cluster.open(`${path}/stream${last && `?after=${encodeURIComponent(last)}`}`, connection);
      if (opened.response.statusCode === 204) return; // it was resumed after its end
      const chunks = opened.response.setEncoding("utf8")[Symbol.asyncIterator]();
      node = opened.node;
      for (;;) {
        cancel = after(silenceMs, () => connection.close());
        const chunk = await chunks.next().catch(() => undefined); // the connection broke
        cancel(); // the caller may take any time over an event
        if (!chunk || chunk.done) break;
        for (const { id, type, data } of parser.push(chunk.value as string)) {
          last = id;
          if (!["text", "reset", "step", "question", "end"].includes(type)) continue;
          yield { ...decode(cluster, data), type, id } as StreamEvent;
          if (type === "end") return;
        }
      }
    } finally {
      cancel();
      connection.close();
    }
    signal?.throwIfAborted();
    cluster.leave(node);
    await pause(reconnectMs, signal);
  }
}

function decode(cluster: Cluster, data: string): object {
  try {
    return parseJSON(data, (message) => cluster.warn(message)) as object;
  } catch {
    throw new QuorateError({ code: "unexpected_answer", detail: `an event is not JSON: ${data.slice(0, 200)}`, hint: "check any proxy in between" });
  }
}
