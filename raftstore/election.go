package raftstore

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// A broken connection signals a leader's failure sooner than a timeout, so followers campaign as
// soon as it breaks. To avoid split votes, they campaign in rank order. The rank rotates with the
// shard number, which spreads a failed node's leaderships over the survivors. Pre-vote makes this
// harmless if the leader is still alive.
const (
	campaignStaggerTicks = 3 // minimum delay between consecutive ranks
	campaignRetryTicks   = 2 // retry, because other voters may notice the failure later
)

// campaignPlan schedules early campaigns. The zero value schedules none.
type campaignPlan struct {
	wait     int // ticks until the next campaign
	attempts int // remaining campaigns
}

// PeerDown notifies the replica that the connection to a peer broke.
func (r *Replica) PeerDown(id uint64) {
	delete(r.acked, id) // in-flight acknowledgements are lost
	if r.role == raft.StateLeader {
		r.rn.ReportUnreachable(id)
		delete(r.heard, id)
		return
	}
	if r.lead != id {
		return
	}
	// ForgetLeader fails only with lease-based reads, which are not used.
	_ = r.rn.ForgetLeader()
	r.planCampaign(id)
}

// SeekLeader schedules early campaigns at startup, ranked as in PeerDown. New groups then elect a
// leader without waiting for an election timeout, and leaders are spread across nodes.
func (r *Replica) SeekLeader() { r.planCampaign(0) }

func (r *Replica) planCampaign(without uint64) {
	voters := slices.Clone(r.confState.GetVoters())
	slices.Sort(voters)
	voters = slices.DeleteFunc(voters, func(id uint64) bool { return id == without })
	me := slices.Index(voters, r.cfg.ID)
	if me < 0 || r.excludedFromElections() {
		return
	}
	rank := (me + len(voters) - int(r.cfg.Shard)%len(voters)) % len(voters)
	r.campaign = campaignPlan{wait: rank * max(campaignStaggerTicks, r.cfg.StaggerTicks), attempts: r.cfg.ElectionTicks / campaignRetryTicks}
	if rank == 0 {
		r.tryCampaign()
	}
}

func (r *Replica) tickCampaign() {
	if r.campaign.attempts == 0 {
		return
	}
	if r.campaign.wait--; r.campaign.wait <= 0 {
		r.tryCampaign()
	}
}

func (r *Replica) tryCampaign() {
	r.campaign.attempts--
	r.campaign.wait = campaignRetryTicks
	st := r.rn.BasicStatus()
	// Do not restart a real candidacy, which would raise the term again.
	if st.Lead == 0 && (st.RaftState == raft.StateFollower || st.RaftState == raft.StatePreCandidate) {
		_ = r.rn.Campaign() // fails while configuration changes are unapplied; the next attempt retries
	}
}

// followers returns the leader's view of the other replicas, sorted by ID.
func (r *Replica) followers() []FollowerStatus {
	var fs []FollowerStatus
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id == r.cfg.ID {
			return
		}
		heard, ok := r.heard[id]
		fs = append(fs, FollowerStatus{
			RaftID: id, Match: pr.Match, Snapshot: pr.State == tracker.StateSnapshot,
			Active: ok && r.ticks-heard <= uint64(2*r.cfg.ElectionTicks), KeepsUp: r.keepsUp(pr.Match),
		})
	})
	return fs // raft visits them in the order of their IDs
}

// slowestActive returns the lowest match index among responsive followers at or above tooFarBehind.
// It returns MaxUint64 if there is none or this replica is not the leader.
func (r *Replica) slowestActive(tooFarBehind uint64) uint64 {
	slowest := uint64(math.MaxUint64)
	if r.role != raft.StateLeader {
		return slowest
	}
	for _, f := range r.followers() {
		if f.Active && f.Match >= tooFarBehind {
			slowest = min(slowest, f.Match)
		}
	}
	return slowest
}
