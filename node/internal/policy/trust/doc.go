// Package trust measures agents and computes their trust scores.
//
// An agent's evidence is its good and bad results per capability and version (ledger.Evidence). A [Record]
// interprets it: the forecast for ranking, the proof for autonomy and the success rate of the trust score.
//
// The replicas and restarts of a deployment share one standing (standing.go). Each task gives it at most one result
// (attribution.go). Failures suspend it (suspension.go), and only wrong answers cost its certificate (answers.go).
// The verdicts of evaluations never count towards a tier (evaluations.go).
//
// Trust has one meaning: the score in score.go. An agent's level and tier are ranges of it.
//
// The score decides permissions, so its inputs are replicated in the control shard and are part of
// every backup. Each replica of a task shard counts attempts from the shard's events ([Tallies]).
// The shard's leader adds them to the control shard in batches (replicate.go), and all replicas
// then drop their own copies. A node reports the replicated counts and evidence plus its pending ones. Each
// batch names its range of log indexes, so no attempt is counted twice. A backup first replicates
// all pending attempts (flush.go).
//
// Before ledger format 3, each node keeps its counts in a file (file.go). The control leader, whose
// counts the API showed until then, imports its own once.
//
// # Ranking
//
// The success rate counts at its upper confidence bound (UCB): the estimate plus 1.3 standard deviations, plus 0.7
// successes. The estimate starts from the confidence in the manifest, or 0.5, so "quorate agent list" can differ from
// the plain share in "agent evidence". A new agent, version or capability gets an extra bonus for its first three
// results, so it is tried even beside a perfect agent. An agent loses work once its bound falls below that of another.
// If an agent serves review:* and the targets rarely repeat, its results for all targets count together.
//
// If some of the last 24 results are significantly worse than the earlier ones, only those count for ranking. That
// takes three failures in a row after a perfect record, and five after 90 % success. The agent is tried again after the
// time that it usually takes for 32 results, and after at least a minute unless the change may be bad luck.
//
// The trust score is the same number that orders candidates for fleet leader and requests for reservations. Ranking
// adds a bonus that makes up seven eighths of its distance from 1, because the score says little about one capability.
//
// The report rate is "(completed + failed + 1) / (completed + failed + lost + 2)", where "lost" counts leases that
// ended without a report. It decides nothing. The API shows it as measured_trust, and as "trust" beside the score.
//
// An agent whose heartbeat says "degraded" or busy ranks below healthy agents. A stuck, offline or draining agent is
// not recommended.
//
// # Suspension
//
// Each suspended agent still gets one trial task every 5 s. While a substitute completes tasks, the pause doubles up to
// 30 s. A replica whose own last task succeeded is exempt from the failures of the others. Nodes keep runs of failures
// in memory.
//
// The certificate stays valid and shows "suspended", and the evidence shows "degraded". "quorate task why" and "quorate
// doctor" report queued work that a requirement leaves without an agent; the doctor reads ten pages of ready tasks.
//
// # Storage
//
// The evidence, counts, uptime and daily scores are replicated to every node and included in backups.
//
//   - Attempts end: Each shard's leader replicates them in one batch every 5 seconds. Nodes with a replica of the shard
//     count them immediately.
//   - The cluster is idle: Nothing is written, except at midnight UTC for scores that changed.
//   - A node fails or is replaced: Another replica of the shard sends the batch.
//   - Backup: It first replicates every attempt that was acknowledged before it started.
//   - All replicas of a shard crash: Attempts since the last batch, and the evidence from failed attempts at unfinished
//     tasks, can be lost. None is counted twice.
//   - The control shard is unavailable: A node keeps up to 262,144 pending outcomes per shard, then discards the older
//     half.
//   - The cluster is down: Uptime continues in each agent's last state. The time between a backup and its restore does
//     not count.
//
// # Attribution
//
// docs/reference/evidence.md says how the common outcomes count. The rarer ones count as follows:
//
//   - A refusal of a result with steps by another version: Bad, but not wrong, for that version; nothing for the one
//     that replayed them.
//   - A refusal in a task with a gate of its own, submitted by an agent token that may not run the agent: Nothing.
//   - A task after "task retry": No second bad result, unless the nodes have restarted. A completion replaces a
//     failure, but not a refusal.
//   - A task that several deployments tried and none completed: Nothing.
//   - A failure once five tasks of the fleet and action have failed in a row, at several deployments: Nothing.
//   - A failure during a suspension of a version with a certificate or eight good results: Nothing.
//
// # Tests
//
//   - A wrong answer counts once, through a leader kill, deregistration and a restore. Autonomy can require evidence
//     for the capability. Run "go test -tags integration ./node/internal/policy/trust ./node/internal/policy/clustertest"
//     (test files
//     trust*).
//   - Standing survives a month of outages and restarts, and a bad release is stopped. Run
//     "go test ./node/internal/policy/trust -run MonthOfAFleet -v".
package trust
