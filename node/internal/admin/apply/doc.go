// Package apply applies and exports the cluster's configuration as a list of declared objects.
//
// It knows no kind of object. Each feature declares its kinds with [ops.Manage], and this package
// calls their operations, which decide access, validate, fill in defaults and write audit records.
//
// A request runs twice. The first run uses a sandbox: a second set of the node's services on a private
// copy of the control shard. It finds every error that the handlers and the ledger would report,
// including those that involve several objects, and yields each object as it would be stored. Only the
// objects that differ from their stored form are then written to the cluster, one at a time.
//
// A secret never appears in a result, an export or an error.
//
// # Tests
//
//   - An invalid file changes nothing, and applying an export writes nothing. Run
//     "go test -tags integration ./node/internal/admin/clustertest" (test files apply*).
package apply
