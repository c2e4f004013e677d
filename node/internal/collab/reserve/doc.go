// Package reserve implements reservations, which stop agents from working on the same files.
//
// An agent requests temporary access to paths in a repository, or to a name. The ledger of the
// shard that owns the repository or name either grants the reservation or queues it. This package
// validates requests, lets callers wait in the queue, and releases reservations when they expire or
// their task or session finishes.
//
// A workflow's block keeps its reservation between attempts (block.go), and lends it to the children
// that the workflow waits for (lend.go).
//
// The package never reads files or inspects a repository.
//
// # Lending a lock
//
// A workflow that waits inside a block lends the lock to the children and grandchildren that it waits for.
//
//   - Borrowers take turns, and other tasks wait until the ancestor and all borrowers have released the lock.
//   - The ancestor continues once the lock is returned. A timeout of its reserve also limits that wait.
//   - A workflow lends only if each call or map that it waits for needs one of its locks. While it also waits for a
//     timer, a signal or another child, it keeps the lock. An effect does not lend, and a detached or submitted task
//     does not borrow.
//
// # Tests
//
//   - Conflicting reservations are never granted together. Run "go test ./chaos/sim".
//   - Reservation limits are enforced. Run
//     "go test -tags integration ./node/internal/collab/clustertest ./node/internal/nodetest/guarantees -run Reservation".
//   - A task's reservation survives an immediate restart of a single node. Run
//     "go test -tags integration ./node/internal/collab/clustertest -run ImmediateRestart".
package reserve
