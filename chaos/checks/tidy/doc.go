// Package tidy contains only tests, which lint every Go file of the main module. They check that:
//   - imports follow the designed dependency graph;
//   - package ledger is deterministic (no clock, randomness, I/O, lock, goroutine, channel or
//     float) and keeps its control and task states separate;
//   - libraries do not exit the process or handle signals;
//   - logs use consistent layer and error attributes, and CLI output is escaped;
//   - API errors come from the error catalogue;
//   - files, functions and doc.go files stay within size limits;
//   - the methods of Agents and Router, the types that embed Router, and unrelated assignments in the
//     head of an if statement stay within the counts in testdata/structure.txt;
//   - there are no debt markers, machine paths, unexplained skips or vague names.
//
// testdata/ratchet.txt lists exceptions to the size limits. An exception may only shrink, and must
// be removed once it fits.
//
// To prove that the rules detect violations, the tests also run them on testdata/planted, a small
// tree that breaks all of them.
package tidy
