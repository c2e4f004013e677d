// Loads and resolves modules at run time, also in a bundle.

import Module from "node:module";

/** webpack rewrites each call of createRequire that it recognizes, and replaces it with undefined unless the path is a constant. */
export function requireFrom(path: string): NodeJS.Require {
  return Reflect.get(Module, "createRequire")(path);
}
