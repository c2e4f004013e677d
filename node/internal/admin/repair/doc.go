// Package repair replaces a node's damaged replicas with copies from its peers, and scrubs its files.
//
// A replica that discards its log forgets its votes and acknowledgements. The node therefore returns under a new
// raft ID, as a learner. A repair has these steps, each of which can be repeated after a crash:
//
//  1. The node records the damage and a new raft ID in repair/pending.json.
//  2. It asks the control leader to swap the IDs, which requires a quorum of every shard without it. Meanwhile it
//     keeps serving and voting if its store works, because another damaged node may need its vote. Otherwise it
//     waits as a gateway, and restarts with backoff to try its store again.
//  3. It records the swap, restarts if its store is open, moves its replicas to damaged/ and saves the new identity.
//  4. It receives its replicas like any new member, and deletes the record and then damaged/.
//
// # Invariants
//
//   - No file is moved or deleted before the swap has committed.
//   - The old store is never opened after the swap is recorded, and the new one never before the old has moved.
//   - Only a full file system deletes damaged/ before the node has its new replicas.
//   - At most [MaxRepairs] swaps happen in a [Window].
//
// The files that a node needs to reach its peers cannot come from them, so [Mirror] keeps spare copies.
package repair
