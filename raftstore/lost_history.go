package raftstore

import (
	"bytes"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

// A leader may lack acknowledged entries if an operator has accepted a voter's loss, or if a majority lost their
// log tails together. The machine must learn of that before it serves anything.
//
// The voter cannot write the report to its own log, which would then win against longer logs. It marks its votes
// instead. A leader that is elected with such a vote, or is such a voter, logs the report before any command, and
// calls Machine.Lead only after applying it. The voter's duty is durable, and ends when it applies commands of a
// later term: their leader either logged the report or had a majority that lost nothing.

// lossMark is the context of a vote from a replica that owes a report. Older versions ignore it.
var lossMark = []byte("history lost")

// lossReport holds the terms that track a report of lost history.
type lossReport struct {
	owed     uint64 // in which this replica's duty began; 0 if it has none
	marked   uint64 // of the latest marked vote that it received as a candidate
	proposed uint64 // in which it logged a report
	applied  uint64 // of the latest applied entry with commands
}

// observeLoss inspects an election message that raft is about to process.
func (r *Replica) observeLoss(m *pb.Message) error {
	if m.GetType() == pb.MsgVoteResp && !m.GetReject() && !r.leads() && bytes.Equal(m.GetContext(), lossMark) {
		r.loss.marked = max(r.loss.marked, m.GetTerm())
	}
	if r.loss.owed >= r.doubt.term || r.cfg.HistoryLost == nil {
		return nil
	}
	doubtful := 1
	for _, peer := range r.doubt.heard {
		if peer.doubtful {
			doubtful++
		}
	}
	if doubtful <= len(r.confState.GetVoters())/2 {
		return nil
	}
	r.loss.owed = r.doubt.term
	return r.cfg.Loss(r.loss.owed)
}

// awaitsLossReport reports whether this leader has yet to apply its report.
func (r *Replica) awaitsLossReport() bool {
	return (r.loss.owed != 0 || r.loss.marked == r.term) && r.loss.applied != r.term && r.leads() && r.cfg.HistoryLost != nil
}

// reportLoss logs the report if one is due. It returns false while commands must wait for that.
func (r *Replica) reportLoss() bool {
	if !r.awaitsLossReport() || r.loss.proposed == r.term {
		return true
	}
	var report []Proposal
	for _, command := range r.cfg.HistoryLost(r.cfg.Shard, r.term-1, r.lastIndex()-1) {
		report = append(report, Proposal{Command: command})
	}
	if r.rn.Propose(packEntry(nil, entryHeader{timeMillis: r.cfg.NowMillis()}, report)) != nil {
		return false
	}
	r.loss.proposed = r.term
	return true
}

// settleLoss records that commands of a term were applied.
func (r *Replica) settleLoss(term uint64) error {
	r.loss.applied = term
	if r.loss.owed == 0 || term <= r.loss.owed {
		return nil
	}
	r.loss.owed = 0
	return r.cfg.Loss(0)
}

// noteLoss implements ReplicaConfig.Loss.
func (l *shardLog) noteLoss(term uint64) error {
	l.lossTerm = term
	var b wal.Batch
	if term == 0 {
		b.Delete(logKey(l.shard, 'a'))
	} else {
		b.Set(logKey(l.shard, 'a'), u64s(term))
	}
	return l.db.Apply(&b)
}

// acceptLoss atomically and durably exchanges recovery mode for the duty to report.
func (l *shardLog) acceptLoss() error {
	l.lossTerm, l.doubtTerm = l.doubtTerm, 0
	var b wal.Batch
	b.Set(logKey(l.shard, 'a'), u64s(l.lossTerm))
	b.Delete(logKey(l.shard, 'q'))
	return l.db.Apply(&b)
}
