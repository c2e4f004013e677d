// Reads the source text of the functions that a program declares as handlers.

export function handlerSource(handler: unknown): string {
  return String(handler);
}

/** Returns whether the function has a rest parameter, or uses `arguments`. Its length counts neither. */
export function readsArguments(handler: object): boolean {
  return /^[^(]*\(\s*\.\.\.|^(?![^{]*=>)[^]*\barguments\b/.test(String(handler));
}
