// Reads the stack of an error.

const modelClientFrame = /node_modules[\\/](ai|@ai-sdk)[\\/]|\bpostToApi\b/; // the AI SDK throws the bare reason of its signal

export function stackOf(error: Error): string | undefined {
  return error.stack;
}

/** Returns the lines of the stack that are frames, without the error's message. */
export function framesOf(thrown: unknown): string[] {
  return String(Object(thrown).stack).match(/^ +at .*/gm) ?? [];
}

export function hasModelClientFrame(error: Error): boolean {
  return modelClientFrame.test(error.stack ?? "");
}
