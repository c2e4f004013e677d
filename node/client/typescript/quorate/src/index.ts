// Submit and perform tasks on a Quorate cluster. `quorate help sdks` is the manual.
//
//   const app = new App(); // uses QUORATE_* or the saved login
//   const greet = app.task("greet:person", (t, name: string) => `Hello, ${name}!`);
//
//   await app.run();                             // in a worker
//   await (await greet.submit("Ada")).result();  // in any program

export { App, currentContext } from "./app.js";
export * from "./errors.js";
export type * from "./step-types.js";
export type * from "./types.js";
