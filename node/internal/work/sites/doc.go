// Package sites is a cluster's end of the links between a hub and its sites.
//
// Package link has the protocol, and moves the messages. This package decides what they mean, in the same way at the hub
// and at a site: origin.go for the tasks that a link takes from this cluster, and receiver.go and copy.go for the
// carriers and copies that it brings. carry.go combines the receiver's steps for an upload in one request.
//
// Both clusters store one resource of kind "site". The hub's says which device is the site (connect.go). The site's holds
// its generation.
//
// # Invariants
//
//   - A lease is delegated (see [ledger.DelegatedHold]) before the link receives it, and no node counts it as a sign of
//     life. The state of the link's agent is therefore that of the site.
//   - Every request can be repeated. A request that ends a task names its epoch.
//   - A copy belongs to its original's task ID. Its key identifies it only after the origin has lost history (identity.go).
//   - A copy passes the receiver's rules, gates and quotas like any child. A carrier passes only the quotas.
//   - A site's token cannot waive an approval at the hub.
//
// # Design decisions
//
//   - Links have routes of their own, and ordinary renewals stay limited to an hour. A long lease alone would not be
//     enough: the origin would still end it at the task's deadline or attempt timeout, and would verify a cancelled effect
//     before the site had heard of the cancellation.
//   - A failed copy is a dead letter, although its carrier awaits it. The receiver refuses its retry if the origin may
//     have acted on the failure (retry.go). If a carrier is cancelled, the link opens another.
//
// # Tests
//
// Run "go test -tags integration ./node/internal/work/clustertest -run Link".
package sites
