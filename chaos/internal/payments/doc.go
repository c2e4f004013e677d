// Package payments is a workload of exactly_once tasks whose holders use plain HTTP and rely on every millisecond that
// the cluster has promised them. It records their requests for package promise, which has the rules.
//
// A payment is queued for a polling worker or declared by its own agent. It has a verifier or a rollback hook. Some
// have an attempt timeout, and some are cancelled. All requests go to random nodes, and are delayed and duplicated.
//
// A worker sometimes releases its payment with a delay, or hands it off before or after paying. Otherwise a holder
// follows one plan for each attempt:
//
//   - silent: It sends no start and no renewal.
//   - late: It renews around the end of its lease, so that the renewal races with the expiry.
//   - steady: It renews often, so that a renewal races with a cancellation or an attempt timeout.
//   - paused: It stops for longer than its lease, and then tries to renew.
//
// It then acts just before the latest promised end, even if a renewal was rejected meanwhile. It reports its outcome at
// once, late or never. A holder never acts after the promised end: no lease can stop a process that is paused between
// its last check and its effect.
//
// The workload begins when every shard has a ledger format that keeps these promises.
package payments
