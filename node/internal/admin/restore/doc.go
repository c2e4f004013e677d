// Package restore creates the data directories of a new cluster from a backup, or from the directories of stopped nodes.
//
// [Run] has three phases. It verifies the source and chooses a copy of each shard (survivors.go, damage.go). It decides the
// security settings and the history (plan.go). Only then does it write: each member's replicas, and last the identities,
// because a node can start once it has one. A failure removes what was written. doubt.go lists the tasks whose effects a
// person must check, and checklist.go has the operator's next steps.
//
// The exported types are public: package node has an alias for each.
package restore
