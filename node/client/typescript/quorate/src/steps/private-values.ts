// Marks the parts of a step's value that the cluster leaves out for the bearer of a stream ticket.

/** The member of a value that lists its private members. A dot in such a name descends into an object. */
export const privateMembers = "!private";

export interface ValuePart {
  bytes: Buffer;
  /** The part's step must be named `!part/…`, so that a ticket reads it as an empty string. */
  isPrivate: boolean;
}

function chunks(json: string, size: number, isPrivate: boolean): ValuePart[] {
  const bytes = Buffer.from(json);
  const parts: ValuePart[] = [];
  for (let at = 0; at < bytes.length; at += size) {
    parts.push({ bytes: bytes.subarray(at, at + size), isPrivate });
  }
  return parts;
}

/** Splits the JSON of an object with the members of both arguments. Without the private parts, the rest is the JSON of `shown`. */
export function splitValue(shown: object, hidden: object | undefined, size: number): ValuePart[] {
  const shownJson = JSON.stringify(shown);
  const hiddenMembers = JSON.stringify(hidden ?? {}).slice(1, -1);
  if (!hiddenMembers) return chunks(shownJson, size, false);
  const separator = shownJson === "{}" ? "" : ",";
  return [
    ...chunks(shownJson.slice(0, -1), size, false),
    ...chunks(separator + hiddenMembers, size, true),
    ...chunks("}", size, false),
  ];
}
