// Package tidy contains only tests, which lint every Go file of the main module. They check that:
//   - imports follow the designed dependency graph;
//   - package ledger is deterministic (no clock, randomness, I/O, lock, goroutine, channel or
//     float), and neither of its state machines imports the other;
//   - libraries do not exit the process or handle signals;
//   - logs use consistent layer and error attributes, and CLI output is escaped;
//   - API errors come from the error catalogue;
//   - files, functions and the pages of the guide stay within size limits;
//   - only the types in testdata/structure.txt embed Router;
//   - a slim build links none of the dependencies that it omits;
//   - each documented go test command has the tags and packages of the tests that it names;
//   - .gitattributes marks exactly the generated files;
//   - there are no debt markers, machine paths, unexplained skips or vague names.
//
// One rule applies only to changed lines: the head of an if statement may not assign a value that its condition
// does not read. Its test needs git and the build tag integration. It compares the working tree, including untracked
// files, with the commit in CI_BASE, or else with the upstream branch, or else with the parent of the last commit.
// A statement that has only moved, even to another file, does not count as changed.
//
// testdata/ratchet.txt lists exceptions to the size limits. An exception may only shrink, and must
// be removed once it fits.
//
// To prove that the rules detect violations, the tests also run them on testdata/planted, a small
// tree that breaks all of them.
package tidy
