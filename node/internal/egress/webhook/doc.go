// Package webhook delivers webhook events and A2A push notifications. Each webhook or subscription
// is a destination, stored as a [ledger.Outlet]. Package remote adds its own class of destinations.
//
// Each shard's leader delivers that shard's events. It reads audit records from a cursor stored in
// the control shard, so the next leader can resume. Every matching record before the cursor has been
// delivered, counted as lost, or stored as a [ledger.Undelivered], which refers to the record.
//
// Events of one task are delivered in order; events of different tasks may be reordered. A failing
// event is retried with exponential backoff while other tasks' events flow, and then becomes a dead
// letter. Delivery is at least once, and duplicates have the same ID.
//
// Destination hosts are subject to an allowlist; see [Service.AllowHost]. IP addresses are checked
// at connection time, after DNS resolution.
//
// Retries and dead letters are replicated, so they survive restarts and failovers. They refer to audit records and
// hold no copy of the event.
//
// # Concurrency
//
// A node sends at most 32 concurrent requests to one webhook, of which 16 may be retries.
//
// # Counting lost events
//
// Records that were pruned before they were read all count in lost_events, even if they would not have matched.
//
// # Tests
//
//   - Webhooks are signed and respect the allowlist. Run "go test -tags integration ./node/internal/egress/webhook
//     ./node/internal/egress/clustertest ./node/internal/nodetest/guarantees -run 'Webhook|Address|Signature'".
//   - A failing webhook event holds up no other task's events. Dead letters survive kills and can be redelivered. Run
//     "go test -tags integration ./ledger/control ./node/internal/egress/clustertest -run
//     'Undelivered|Failing|DeadLetters|Pending|Retr'".
package webhook
