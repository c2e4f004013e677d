package raftstore

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

func newScriptGroup(t *testing.T, nodes int) *scriptGroup {
	g := &scriptGroup{t: t, cut: map[string]bool{}}
	g.add(nodes, false)
	return g
}

// electFirst makes node 1 the leader.
func (g *scriptGroup) electFirst() *Replica {
	r := g.nodes[0].r
	r.SeekLeader()
	g.deliver(false)
	if !r.leads() {
		g.t.Fatalf("node 1 does not lead:\n%s", &g.b)
	}
	return r
}

func TestLeaderReportsItsVotersLoss(t *testing.T) {
	g := newScriptGroup(t, 3)
	for _, n := range g.nodes {
		n.r.cfg.HistoryLost = func(uint32, uint64, uint64) [][]byte { return [][]byte{[]byte("lost")} }
		n.r.cfg.Loss = func(uint64) error { return nil }
	}
	voter := g.nodes[1].r
	voter.loss.owed = bootTerm
	g.cut["3"] = true
	g.electFirst()
	before, _, leads := strings.Cut(g.b.String(), "1: leads")
	if !leads || !strings.Contains(before, "1: apply 2/3 at 1: lost") || voter.loss.owed != 0 {
		t.Errorf("the voter owes a report for term %d; want none, and a report before node 1 leads:\n%s", voter.loss.owed, &g.b)
	}
}

// A read that began after an attempt must not get that attempt's index.
func TestReadIgnoresTheAnswerToAnEarlierAttempt(t *testing.T) {
	g := newScriptGroup(t, 3)
	r := g.electFirst()
	var indexes []uint64
	read := func() {
		r.Read(func(index uint64, _ error) { indexes = append(indexes, index) })
		g.process()
	}
	read()
	g.queue = nil
	g.propose(r, []string{"a"}, false)
	g.deliver(false)
	r.reads.retry()
	read()
	g.deliver(false)
	if want := []uint64{r.commit, r.commit}; !slices.Equal(indexes, want) {
		t.Errorf("read indexes %v, want %v", indexes, want)
	}
}

// The snapshot may contain a former leader's proposal, which is therefore not safe to repeat.
func TestSnapshotReplacesProposalsAndMembers(t *testing.T) {
	g := newScriptGroup(t, 3)
	r := g.electFirst()
	r.cfg.Install = func(s *pb.Snapshot, _ *pb.HardState) error { return r.cfg.Log.(memLog).ApplySnapshot(s) }
	var outcome error
	r.Propose([]Proposal{{Command: []byte("a"), Done: func(res Result) { outcome = res.Err }}})
	g.process()
	term, voters := r.term+1, []uint64{1, 2, 4}
	meta := &pb.SnapshotMetadata{Index: new(uint64(9)), Term: &term, ConfState: &pb.ConfState{Voters: voters}}
	err := r.Step(&pb.Message{Type: pb.MsgSnap.Enum(), From: new(uint64(2)), To: new(r.cfg.ID), Term: &term, Snapshot: &pb.Snapshot{Metadata: meta}})
	if err := errors.Join(err, r.Process()); err != nil || r.role != raft.StateFollower {
		t.Fatalf("after the snapshot: %v, %v; want a follower", r.role, err)
	}
	if !errors.Is(outcome, ErrUnknown) {
		t.Errorf("the proposal ended with %v, want ErrUnknown", outcome)
	}
	if got := r.confState.GetVoters(); !slices.Equal(got, voters) {
		t.Errorf("voters %v, want %v", got, voters)
	}
}
