// Package handoff transfers running tasks between agents and people.
//
// The holder of a task offers it together with a handoff context (a "pack"), which has the
// information that the receiver needs. The receiver finds the offer in its inbox and accepts,
// queues or refuses it. The sender holds the task until the receiver accepts.
//
// # Lease transfer
//
// Most leases exist only in the memory of the shard's leader. Moving such a lease would take two
// steps, one in the lease table and one in the log. After a failover between the steps, the new
// leader could treat the sender, the receiver or neither as the holder. An offer therefore first
// writes the sender's lease to the log ([ledger.HandoffOffer]). From then on the task's leases are
// logged, like those of exactly_once tasks. Acceptance is a single command ([ledger.HandoffAccept])
// that ends the sender's epoch and starts the receiver's. A new leader reads the holder from the
// ledger.
//
// Tasks that are never offered incur none of this cost. Moving the lease in memory, as work
// stealing does, would save the offer's log entry. That is safe only for a stolen task, which has
// not started and can afford to lose its lease in a failover.
//
// # Notifications
//
// The ledger stores every offer. The shard's leader notifies all nodes of the inboxes that changed
// ([route.NotifyInbox]), and waiting calls then query the leaders. A lost notification causes a
// delay of at most [pollInterval]. [Handoffs.Inbox] lists other kinds of messages as well as offers.
//
// If an offer names no receiver, the cluster picks the best-ranked agent that accepts handoffs.
// After a refusal or a timeout, it tries the next best.
package handoff
