package raftstore

// Fault coverage. Each entry gives a fault, the rule that handles it, its tests, and the code without which they fail.
//
//	bit flip in the log: durable data must be readable
//	    TestFirstLog, TestDamagedLog; wal.TestDamage (the search in wal.checkTail; wal.appendEnd)
//	log tail truncated or corrupt: a log shorter than its mark is incomplete
//	    TestMarks, TestDamagedLog (marks.check)
//	lost tail had acknowledged entries: replicas do not vote until they catch up
//	    TestLostLogTail, TestLostLogTailAllNodes; chaos/sim, damage-ignored (disk.salvage, Replica.acceptsElectionMessage)
//	directory restored from an older copy: peers report the replica's earlier progress
//	    TestOlderCopy; chaos/sim, reach-forgotten (Replica.attachKnownPosition, .checkKnownPosition)
//	lost tail with no other replica: open fails unless an operator accepts the loss
//	    TestLostLogTailSingleNode (disk.salvageShard)
//	bit flip in a table: data from a corrupt store is never used
//	    TestDamagedState (Pebble's own checksums)
//	journal truncated or corrupt: lengths and checksums detect corruption
//	    TestDamagedState, TestDamagedJournal, FuzzJournal (the checksum in journal.Read)
//	snapshot truncated or corrupt: each chunk and the whole stream have checksums
//	    TestSnapshotStream, TestMissingChunk (the comparison in chunk; in end)
//	fsync fails: stop without acknowledging or retrying
//	    TestFsyncFailure, TestFatalfDoesNotReturn, TestDirectoryFsyncFailure (the check in engine.waitForSyncs; pebbleLogger.Fatalf)
//	restart after a failed fsync: readable data is rewritten
//	    wal.TestFailedFsyncThenRestart (wal.Log.resync)
//	disk full: stop without losing data
//	    TestFullDisk (the same code as for a failed fsync)
//	disk almost full: only new work is rejected
//	    TestDiskReserve, TestDiskReserveOnFollowers (Store.rejectNewWork)
//	disk stalls: leadership is transferred
//	    TestStalledDisk (shard.shedLeadership)
//	power failure at any time: a quorum fsyncs before the acknowledgement
//	    TestPowerCuts; chaos/sim, ack-before-sync (Log.Sync)
//	power failure during a checkpoint: the log is truncated only up to durable state
//	    TestPowerCuts; chaos/sim, truncate-ahead (truncateLog up to applied)
//	power failure with an unsynced journal: the journal is synced before log truncation
//	    TestPowerCuts, TestLeaderCrash; chaos/sim, journal-unsynced (journal.sync in writeCheckpoint)
//	power failure during snapshot install: intent is recorded; open completes or undoes it
//	    TestInstallCrash; chaos/sim, install-half (beginInstall)
//	snapshot slower than the load: the log is retained until the replica catches up
//	    TestSnapshotThenLog (shard.retained)
//	power failure after a vote: term and vote are durable before they are sent
//	    chaos/sim, vote-forgotten, hard-state-skipped (Log.Append, Log.Sync)
//	power failure of a candidate: its own vote is durable before it requests votes
//	    TestCandidacyIsDurable; chaos/sim (the wait in handleReady)
//	restart: index and state are written in one ingest
//	    TestCommitAndRestart; chaos/sim, applied-twice (stateDB.write)
//	data of another node or cluster: open fails
//	    TestMarks (disk.identify)
//	state differs from the majority's: the minority stops permanently and saves evidence
//	    TestDivergence, TestDigestComparison (shard.compareDigests)
//	peers lost committed entries: the replica that has them stops and saves evidence
//	    TestForkStops (Replica.contradicted; shard.lineage)
//	leader partitioned: undecided proposals report unknown; reads wait
//	    TestUnknownAndLost, TestReads; chaos/sim, stale-read-context (a context per attempt)
//	single voter, just elected: reads wait for an entry of the current term
//	    testdata/replica/single (the gate in startReads)
//	entry from an earlier term: commits only with an entry of the current term
//	    chaos/sim, old-term-commit (raft's rule)
//	dropped replica is recreated: it remembers its vote and abstains
//	    TestRecreatedReplicaDoesNotVote; chaos/sim, tomb-forgotten (disk.dropReplica)
//	clock off by an hour: records use majority time; leases use local time
//	    node: TestClockOffByAnHour (clock.settle)
//	malformed frames, entries, notes: rejected without effect
//	    FuzzMessage, FuzzEntryPayload, FuzzNote, TestDigestNotes, TestDiskNotes

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"
)

// TestMissingChunk drops and duplicates whole, individually valid chunks of a stream.
func TestMissingChunk(t *testing.T) {
	b := sampleSnapshot(3000).stream(t)
	type span struct {
		from, to int
		kind     byte
	}
	var chunks []span
	for at := len(streamMagic) + 1; at < len(b); {
		size := chunkHeadBytes + int(binary.LittleEndian.Uint32(b[at+5:]))
		chunks = append(chunks, span{at, at + size, b[at] &^ chunkStored})
		at += size
	}
	if len(chunks) < 6 {
		t.Fatalf("%d chunks", len(chunks))
	}
	for i, c := range chunks {
		without := append(bytes.Clone(b[:c.from]), b[c.to:]...)
		twice := append(bytes.Clone(b[:c.to]), b[c.from:]...)
		for what, stream := range map[string][]byte{"missing": without, "twice": twice} {
			if what == "twice" && c.kind == chunkEnd {
				continue // data after the end of a stream is not read
			}
			if err := readSnapshot(bytes.NewReader(stream), &memorySink{}); !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrMalformed) {
				t.Errorf("chunk %d of kind %d %s: %v", i, c.kind, what, err)
			}
		}
	}
}

// TestFatalfDoesNotReturn checks that the logger's Fatalf never returns, as Pebble requires.
func TestFatalfDoesNotReturn(t *testing.T) {
	var reason error
	returned := false
	done := make(chan struct{})
	go func() { // Fatalf terminates this goroutine
		defer close(done)
		l := &pebbleLogger{name: "log", log: testDiscard, fatal: func(err error) { reason = err }}
		l.Fatalf("no %s today", "fsync")
		returned = true
	}()
	<-done
	if returned || reason == nil || reason.Error() != "log: no fsync today" {
		t.Fatalf("returned %v, reason %v", returned, reason)
	}
}
