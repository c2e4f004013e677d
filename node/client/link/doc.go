// Package link connects a site to its hub. A site is a cluster of its own, and works without the hub for as long as
// necessary.
//
//	file, err := link.ReadFile("shop-7.link")
//	site, err := n.Client(client.Config{}) // n is an embedded node; any other client works too
//	err = link.Run(ctx, link.Config{Site: site, File: file, Take: []string{"count:*"}, Send: []string{"store:*"}})
//
// A task that the link has taken stays open until the link reports, and ends as its copy ends.
//
// # Protocol
//
// The link is an agent of both clusters, and stores nothing. Both directions work alike. The user's task is at its
// origin, and the other cluster is the receiver.
//
//  1. Take. While both clusters respond, the link leases the task. That lease lasts until it reports.
//  2. Open. It submits a carrier at the receiver, a small task that names the lease.
//  3. Copy. It marks an effect as sent. The carrier then starts the copy as its child, with the task's key, and is
//     suspended until the copy ends. The open carrier keeps the copy's result, whatever the retention.
//  4. Report. The link ends the task with that result, and then completes and deletes the carrier.
//  5. Compare. After each error, and periodically, it compares the held tasks with the open carriers:
//     a task without a carrier starts at step 2, and the copy of a cancelled task is cancelled.
//     The comparison also takes the origin's pauses to the receiver, and tells the origin why a copy waits.
//
// An upload that is no effect takes steps 2 and 3 in one request if the hub accepts that (carry.go). The response waits
// briefly for the outcome, and the carrier is closed with the next request (reported.go). The request leaves the same
// states as the separate steps, which continue after any failure.
//
// # Invariants
//
//   - Every step can be repeated, and the link can be killed between any two. What it has in memory is a cache, which a
//     comparison checks by its digest.
//   - An effect that is marked, but has no carrier, gets one that only looks for its copy. If the receiver has lost that
//     too, the effect is reported as unknown. It is never sent again without evidence that it did not happen.
//   - A verifier or rollback waits while the task that it is about has a carrier, unless that copy is in doubt.
//   - A copy is never cancelled because its original is missing. The origin may have been restored. Instead, the origin
//     keeps a cancelled task until a comparison, or the poll of an idle link, confirms that its copy was stopped.
//   - Copies are created in the order of their originals (order.go).
//   - A message to or from the hub takes about a second (budget.go). A larger payload crosses in parts (parts.go).
//   - Each direction has its own goroutine and connections, and sends its reports before further copies.
//
// # Cost
//
// An idle link has one long poll open at the hub, and a quick upload adds one request. During an outage the link leases
// nothing, and writes to neither cluster. It holds at most [api.MaxLinkHeld] tasks of each capability, and takes no more
// while the receiver rejects carriers.
package link
