package sim

import (
	"encoding/binary"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Plant is a deliberate bug, used to test that the simulation finds it.
type Plant string

// The planted bugs.
const (
	PlantNone             Plant = ""
	PlantAckBeforeSync    Plant = "ack-before-sync"     // a log sync completes before the data is durable
	PlantHardStateSkipped Plant = "hard-state-skipped"  // term and vote are written only together with entries
	PlantVoteForgotten    Plant = "vote-forgotten"      // a crash loses the vote
	PlantAppliedTwice     Plant = "applied-twice"       // a restart applies the checkpoint's last entry again
	PlantTruncateAhead    Plant = "truncate-ahead"      // the log is truncated before the checkpoint is durable
	PlantJournalUnsynced  Plant = "journal-unsynced"    // a checkpoint does not wait for the journal
	PlantInstallHalf      Plant = "install-half"        // a snapshot's log is replaced before its state
	PlantStaleContext     Plant = "stale-read-context"  // all read attempts of a leader share a context
	PlantReadAlone        Plant = "read-without-quorum" // a leader serves reads without contacting a quorum
	PlantOldTermCommit    Plant = "old-term-commit"     // an entry of an earlier term counts as committed when a majority has it
	PlantTombForgotten    Plant = "tomb-forgotten"      // a re-added replica forgets its earlier vote and log position
	PlantApplyDiffers     Plant = "apply-differs"       // a state machine is nondeterministic
	PlantVotesUnsaid      Plant = "votes-unsaid"        // a persisted vote is never sent to the candidate
	PlantLeaderUntold     Plant = "leader-untold"       // a state machine is not notified of the current leader
	PlantTailTrusted      Plant = "tail-trusted"        // data readable after a failed fsync counts as durable
	PlantReachForgotten   Plant = "reach-forgotten"     // nodes forget their peers' log positions
	PlantTwoHolders       Plant = "two-holders"         // a reservation is granted to every requester
	PlantLeaderHurried    Plant = "leader-hurried"      // a fleet's leader is replaced before its lease expires
	PlantMailForgotten    Plant = "mail-forgotten"      // some messages are acknowledged but not stored
	PlantStepForgotten    Plant = "step-forgotten"      // some steps are acknowledged without their values
	PlantSlotFreedEarly   Plant = "slot-freed-early"    // a limit frees a slot when its task starts
	PlantDamageIgnored    Plant = "damage-ignored"      // a corrupt log tail is treated as a torn write

	PlantUnfencedTrusted    Plant = "unfenced-trusted"     // a replica without the fence proves that a key is absent
	PlantTombstoneIgnored   Plant = "tombstone-ignored"    // a former owner passes on a key that a tombstone has
	PlantMovedSpawnRejected Plant = "moved-spawn-rejected" // a child whose key has moved is not forwarded
	PlantRestoreUnfenced    Plant = "restore-unfenced"     // a restore does not repeat the fences
)

// Plants lists all planted bugs.
var Plants = []Plant{
	PlantAckBeforeSync, PlantHardStateSkipped, PlantVoteForgotten, PlantAppliedTwice, PlantTruncateAhead, PlantJournalUnsynced,
	PlantInstallHalf, PlantStaleContext, PlantReadAlone, PlantOldTermCommit, PlantTombForgotten, PlantApplyDiffers,
	PlantVotesUnsaid, PlantLeaderUntold, PlantDamageIgnored, PlantReachForgotten, PlantTailTrusted, PlantTwoHolders,
	PlantLeaderHurried, PlantMailForgotten, PlantStepForgotten, PlantSlotFreedEarly,
	PlantUnfencedTrusted, PlantTombstoneIgnored, PlantMovedSpawnRejected, PlantRestoreUnfenced,
}

// plantOutgoing alters an outgoing message to simulate a planted bug.
func (s *sim) plantOutgoing(r *replica, m *pb.Message) {
	switch {
	case s.plant == PlantStaleContext && m.GetType() == pb.MsgHeartbeat && len(m.GetContext()) == 8:
		// Remember the latest read context, and send the same one for every read.
		r.n.context[r.shard] = m.GetContext()
		m.Context = binary.LittleEndian.AppendUint64(nil, 1)
	case s.plant == PlantOldTermCommit && m.GetType() == pb.MsgApp:
		if c := s.check.replicated(r); c > m.GetCommit() {
			m.Commit = new(c)
		}
	}
}

// plantIncoming replaces a response's read context with the latest one, simulating a leader that cannot
// distinguish its read attempts.
func (s *sim) plantIncoming(r *replica, m *pb.Message) {
	if s.plant == PlantStaleContext && m.GetType() == pb.MsgHeartbeatResp && len(m.GetContext()) == 8 {
		m.Context = r.n.context[r.shard]
	}
}
