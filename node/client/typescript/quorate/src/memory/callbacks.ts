// The test runner's copy of the cluster's rules for callbacks.

import { createHash, randomBytes } from "node:crypto";
import { QuorateError } from "../core/errors.js";
import type { Step } from "../core/step-types.js";
import { callbackStep, type SavedCallback } from "../steps/callbacks.js";
import type { MemoryTask } from "./cluster.js";

/** A provider that the test has not mocked reaches no cluster. */
export const publicUrl = "https://quorate.invalid";
const suffix = `/${callbackStep}`;

export function createCallback(step: string): object {
  const ticket = `qcb_${randomBytes(32).toString("base64url")}`;
  return { ticket, signal: `${step.replaceAll("/", ".")}@${createHash("sha256").update(ticket).digest("hex").slice(0, 16)}` };
}

const ticketsOf = (task: MemoryTask): Step[] => task.ordered.filter((step) => step.name.endsWith(suffix));
const signalOf = (ticket: Step): string => (ticket.value as SavedCallback).signal;
const signalsOf = (task: MemoryTask, ticket: Step): Step[] => task.ordered.filter((step) => step.name.startsWith(`${signalOf(ticket)}#`));

/** Sends a body, unless it is repeated. Returns false if the step has no URL. */
export function callBack(task: MemoryTask, step: string, value: unknown): boolean {
  const ticket = task.steps.get(step + suffix);
  if (!ticket) return false;
  const isRepeated = signalsOf(task, ticket).some((signal) => signal.state === "done" && JSON.stringify(signal.value) === JSON.stringify(value));
  if (!isRepeated) task.signal(signalOf(ticket), value);
  return true;
}

export function discardCallbackSignals(task: MemoryTask, tickets = ticketsOf(task)): void {
  for (const signal of tickets.flatMap((ticket) => signalsOf(task, ticket))) task.delete(signal.name);
}

function hasEffect(task: MemoryTask, step: Step): boolean {
  const child = task.childOf(step);
  if (!child || child.undone || step.undone) return false;
  return child.isEffect ? child.state === "completed" : child.ordered.some((inner) => hasEffect(child, inner));
}

/** Makes a retry that drops these steps keep or repeat each URL together with its function. A plain retry names no step. */
export function renewCallbacks(task: MemoryTask, dropped: Set<Step>, isPlain: boolean, force: boolean): void {
  const renewed: Step[] = [];
  for (const ticket of ticketsOf(task)) {
    const name = ticket.name.slice(0, -suffix.length);
    const steps = task.within(name);
    if (!steps.some((step) => dropped.has(step))) continue;
    const children = steps.filter((step) => step.kind === "child" && !step.undone);
    const hasFailed = task.steps.get(name)?.state === "failed" && !dropped.has(ticket);
    const resumesChild = isPlain && hasFailed && children.length > 0;
    const stands = children.some((step) => hasEffect(task, step));
    if (stands && !force && !resumesChild) {
      throw new QuorateError({ code: "retry_needs_choice", status: 409, detail: `an effect has received the URL of callback "${name}"; pass force to keep both` });
    }
    if (stands || resumesChild) {
      dropped.delete(ticket);
    } else {
      for (const step of steps) if (step.kind !== "undo") dropped.add(step);
      renewed.push(ticket);
    }
  }
  discardCallbackSignals(task, renewed);
}
