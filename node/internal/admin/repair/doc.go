// Package repair replaces a node's damaged replicas with copies from its peers or rescues them, and scrubs its files.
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
//
// # Detection
//
// A node verifies checksums when it reads, and a background scrub reads its log, tables and journals. A
// bad sector (EIO, EBADMSG) counts as damage.
//
// To detect divergence, replicas compare digests. A digest covers the audit log, the task counts by state,
// the finished tasks and every row changed since the previous digest.
//
// # Repair by kind of file
//
//   - Audit records: The node fetches them from its peers.
//   - Raft log entries that a checkpoint covers: The node deletes the file, and needs no peer.
//   - The tail of the Raft log: The node drops it, and does not vote until it has the entries from its
//     peers.
//   - identity.json, security.json, cluster.key: The node restores its spare copy from repair/. A key
//     without one comes from --cluster-key.
//   - Anything else in log/, state/ or marks: The node replaces its replicas: it takes a new Raft ID,
//     moves the data to damaged/ and copies it from its peers.
//
// A replacement waits until every shard has a quorum without the node, so it needs three replicas, and
// damaged nodes take turns. A waiting node that votes gives up its leaderships. One that waits as a
// gateway is not ready. Its old Raft ID must then be disconnected for 10 seconds, so a damaged copy of a
// running node's directory stops with node_id_taken. "quorate start" restarts itself for a replacement; on
// Windows it exits.
//
// "restore --from-survivor" accepts damaged/. The node deletes it a minute after the repair, or earlier if
// free space falls below --disk-reserve (at least 16 MiB). It does not count toward --disk-budget. If new
// damage interrupts the copy, that store goes to damaged/RAFT_ID/.
//
// # Without peers
//
// A task with a damaged payload fails with payload_damaged. An effect, or another task whose rules must
// read the damaged input, is cancelled with that reason. The step of an effect with a damaged result
// succeeds with null. Payloads that share its 16 KiB block are lost too. Other tasks, lists, cancellation
// and backups keep working, so the node does not restart for such damage.
//
// Other damage needs a rescue ([State.Rescue]). Without --self-rescue, the node names that flag, and serves until a
// command needs a damaged row. With it, the node restarts, and a start rescues any known damage:
//
//   - A shard whose log still has its first entry is replayed, and loses nothing. The node therefore truncates such a
//     log only after a clean scrub, for an erasure, or for its size.
//   - The node keeps its identity and Raft ID. It copies the readable rows and log entries, and continues its journals.
//     It corrects one flipped bit in each audit record. A journal with worse damage is set aside whole.
//   - If rows other than payloads or log entries are lost, open effects are verified before they run. So are new ones
//     that could repeat a lost one: after a loss of log entries, all that have a key, for a day. As after a
//     restore, those that have a verifier are verified for seven days.
//   - It repeats failed reads for 10 seconds before it gives up their data.
//   - After any loss, the node signs its audit log with a new key.
//   - The node refuses if it has lost a whole shard or rows of the control shard. To prevent that, it keeps spare
//     copies of their small files, and checkpoints changed settings within a second, and resources within 10 minutes.
//
// # After a loss
//
//   - Reading a damaged result returns payload_damaged.
//   - "task retry --from-step NAME" repeats a damaged step and the later ones, except effects. The handler must then
//     request each effect with its earlier input, which "task get" of that child shows.
//   - Effects that must be verified after a rescue stay unknown until one lease period after it (a minute by
//     default), because an agent may still be acting.
package repair
