package sim

import pb "go.etcd.io/raft/v3/raftpb"

// promised checks that a vote or an acknowledgement is in the sender's synced log when it is sent, so that a missing
// sync needs no crash at the right moment. A synced later term cancels the promise.
func (c *checker) promised(r *replica, m *pb.Message) {
	synced, now := r.n.disk.durable[r.shard], r.log.now
	if m.GetReject() || synced.term > m.GetTerm() {
		return
	}
	kept := synced.term == m.GetTerm()
	switch index := m.GetIndex(); m.GetType() {
	case pb.MsgVote:
		c.s.checks.Checked(ruleVoteSynced)
		kept = kept && synced.vote == r.n.id
	case pb.MsgVoteResp:
		c.s.checks.Checked(ruleVoteSynced)
		kept = kept && synced.vote == m.GetTo()
	case pb.MsgAppResp:
		c.s.checks.Checked(ruleEntriesSynced)
		kept = kept && index <= synced.last() && synced.truncated <= r.n.disk.states[r.shard].index
		if kept && now.term == m.GetTerm() && index > max(synced.truncated, now.truncated) {
			kept = synced.at(index).GetTerm() == now.at(index).GetTerm()
		}
	default:
		return
	}
	if !kept {
		c.s.failf("node %d shard %d sends %v to node %d with term %d and index %d, but its synced log has term %d and vote %d, and ends at %d",
			r.n.id, r.shard, m.GetType(), m.GetTo(), m.GetTerm(), m.GetIndex(), synced.term, synced.vote, synced.last())
	}
}
