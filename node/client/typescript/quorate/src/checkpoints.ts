// The checkpoints of a handler and its steps, which share the task's one stored checkpoint.
//
// Each has an owner: the full name of the step that has saved it, or "" for the handler. Code reads the latest one of
// itself, of the code around it or of a step inside it, but never that of a sibling.
//
// A single checkpoint is stored as it is, for the API's readers and older SDKs, and the note !checkpoint=VERSION:EPOCH:OWNER
// names the owner from that version on. Several are stored as {"!checkpoints": [[OWNER, STATE], …]}.

import type { Frame } from "./frame.js";
import { checkpointDigestOf, maxRecordBytes } from "./requests.js";

export const maxCheckpointBytes = 256 << 10;
const listKey = "!checkpoints";
const ownerKey = "!checkpoint";

type Entry = [owner: string, state: unknown];

const ownerOf = (frame: Frame): string => frame.prefix.slice(0, -1);
const encloses = (outer: string, inner: string): boolean => outer === "" || `${inner}/`.startsWith(`${outer}/`);

export class Checkpoints {
  /** Oldest first. */
  private entries: Entry[] = [];
  private version: number;
  /** The latest note. */
  private noted = { version: 0, owner: "" };
  private saving?: Promise<unknown>;

  constructor(private readonly root: Frame, private readonly store: (state: unknown, version: number) => Promise<unknown>) {
    const { lease: { checkpoint }, journal } = root.attempt;
    this.version = checkpoint?.version ?? 0;
    let owner = "";
    for (const note of journal?.notes(ownerKey) ?? []) {
      const [version, , ...name] = note.split(":");
      this.noted = { version: Number(version), owner: name.join(":") };
      if (this.noted.version <= this.version) owner = this.noted.owner;
    }
    if (!checkpoint) return;
    const list: unknown = Object(checkpoint.state)[listKey];
    this.replace(Array.isArray(list) && list.every(Array.isArray) ? list as Entry[] : [[owner, checkpoint.state]]);
  }

  read(frame: Frame): unknown {
    const reader = ownerOf(frame);
    return this.entries.filter(([owner]) => encloses(owner, reader) || encloses(reader, owner)).at(-1)?.[1];
  }

  save(frame: Frame, state: unknown): Promise<void> {
    const saved = Promise.resolve(this.saving).then(() => this.write(ownerOf(frame), state));
    this.saving = saved.catch(() => {});
    return saved;
  }

  private async write(saver: string, state: unknown): Promise<void> {
    const isNeeded = ([owner]: Entry): boolean => !encloses(saver, owner) && this.root.attempt.journal?.get(owner)?.state !== "done";
    const entries: Entry[] = [...this.entries.filter(isNeeded), [saver, state]];
    const list = { [listKey]: entries };
    while (entries.length > 1 && Buffer.byteLength(JSON.stringify(list)) > maxCheckpointBytes) {
      const { cluster, lease } = this.root.attempt;
      cluster.warnOnce(`checkpoints ${lease.action}:${lease.target}`, `the checkpoints of task ${lease.task_id} exceed ${maxCheckpointBytes} bytes together, so the oldest is dropped; save less`);
      entries.shift();
    }
    const version = ++this.version; // explicit, so that a delayed duplicate cannot replace a newer checkpoint
    const isPlain = entries.length === 1 && await this.noteOwner(saver, version);
    await this.store(isPlain ? state : list, version);
    this.replace(entries);
  }

  /** Returns false if no note can name the owner. The retry of a keyed run would take a note for a submission. */
  private async noteOwner(owner: string, version: number): Promise<boolean> {
    const { attempt } = this.root;
    const isNoted = this.noted.owner === owner && this.noted.version <= version;
    if (isNoted || !attempt.format6) return true;
    const note = `${ownerKey}=${version}:${attempt.lease.epoch}:${owner}`;
    if (Buffer.byteLength(note) > maxRecordBytes || attempt.journal?.runKey) return false;
    await this.root.journal.record([note]);
    this.noted = { version, owner };
    return true;
  }

  private replace(entries: Entry[]): void {
    this.entries = entries;
    this.root.attempt.checkpointDigest = checkpointDigestOf(entries.at(-1)?.[1]);
  }
}
