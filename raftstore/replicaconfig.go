package raftstore

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// ReplicaConfig configures a Replica. All fields are required except SilentUntil, Doubtful,
// DoubtTerm, Doubt, Crowded, Digested, StaggerTicks and Logger.
type ReplicaConfig struct {
	Shard   uint32
	ID      uint64
	Log     Log
	Machine Machine // restored to Applied
	Applied uint64
	// SilentUntil keeps the replica out of elections until it has applied this index. See
	// Replica.excludedFromElections.
	SilentUntil uint64
	// Doubtful starts the replica in recovery mode because the log lost durable data. DoubtTerm is
	// the last value passed to Doubt before the restart.
	Doubtful  bool
	DoubtTerm uint64

	// Send sends a message. After a MsgSnap, the driver must call ReportSnapshot.
	Send func(m *pb.Message)
	// Install durably replaces the log, hard state and machine state with the snapshot passed to
	// Step.
	Install func(s *pb.Snapshot, hs *pb.HardState) error
	// Doubt durably stores a DoubtTerm. A term of 0 ends recovery mode and may be synced lazily. If
	// Doubt is nil, a replica that detects lost entries at run time stops.
	Doubt func(term uint64) error
	// Crowded reports whether the disk is backlogged. If so, a leader holds its proposals until the
	// next tick.
	Crowded func() bool
	// NowMillis returns the timestamp for new entries.
	NowMillis func() int64
	// Digested is called after every digestEvery-th entry is applied. An error stops the replica.
	Digested func(index uint64) error

	// StaggerTicks is the delay between the early campaigns of two replicas; at least 3.
	StaggerTicks int

	ElectionTicks, HeartbeatTicks   int
	MaxBatchCommands, MaxBatchBytes int
	MaxInflightEntries              int
	Logger                          raft.Logger

	// HistoryLost is as in Config. It requires Loss, which durably stores the next start's LossTerm.
	HistoryLost func(shard uint32, lastTerm, kept uint64) [][]byte
	Loss        func(term uint64) error
	LossTerm    uint64 // see lossReport.owed

	appendBytes, applyBytes int // in a simulation, they replace maxAppendBytes and maxApplyBytes
}
