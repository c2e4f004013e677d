// Package cause enumerates why a task has ended, or why its last attempt has failed.
//
// A task's error is for people. Handlers and callers can put any text in it, and a late report can replace it, so
// decisions read the cause instead. Since format 7, the ledger stores a cause with every error.
//
// Tasks and nodes from before format 7 have no cause. Only for those, [Code.Matches] reads the error; see legacy.go.
package cause
