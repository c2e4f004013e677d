// Package trust measures agents and computes their trust scores.
//
// An agent's evidence is its good and bad results per capability and version (ledger.Evidence). A [Record]
// interprets it: the forecast for ranking, the proof for autonomy and the success rate of the trust score.
//
// The replicas and restarts of a deployment share one standing (standing.go). Each task gives it at most one result
// (attribution.go). Failures suspend it (suspension.go), and only wrong answers cost its certificate (answers.go).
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
package trust
