package sites

import (
	"context"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/problem"
)

// Index finds the link that a task or an agent belongs to. It is a snapshot of the local replica.
type Index struct {
	byFleet map[string][]*indexedLink
	byAgent map[string]*Link
}

type indexedLink struct {
	*Link
	outbound, inbound []string // with their verifiers
}

// Index returns the index of the current links. It is empty in a cluster without any.
func (s *Service) Index() Index {
	x := Index{byFleet: map[string][]*indexedLink{}, byAgent: map[string]*Link{}}
	for _, l := range s.LocalLinks() {
		x.byFleet[l.Fleet] = append(x.byFleet[l.Fleet], &indexedLink{&l, withVerifiers(l.Take), withVerifiers(l.Send)})
		x.byAgent[AgentOf(l.Name)] = &l
	}
	return x
}

// Empty reports whether the cluster has no links.
func (x Index) Empty() bool { return len(x.byAgent) == 0 }

// OfAgent returns the link that has an agent ID, or nil.
func (x Index) OfAgent(id string) *Link { return x.byAgent[id] }

// Taker returns the link that a ready task waits for, or nil. A hub does not know what a new site will take, so that
// has every task of its fleet, except the carriers and the copies that an earlier device has uploaded.
func (x Index) Taker(fleet, capability string) *Link {
	action, target, _ := strings.Cut(capability, ":")
	for _, l := range x.byFleet[fleet] {
		if action == api.CarrierAction || covers(l.inbound, action, target) {
			continue
		}
		if l.State == api.SiteNew && !l.AtSite || covers(l.outbound, action, target) {
			return l.Link
		}
	}
	return nil
}

// Excluder returns the site of a task's fleet if its link neither takes nor sends the task's capability, or nil.
func (x Index) Excluder(fleet, capability string) *Link {
	action, target, _ := strings.Cut(capability, ":")
	for _, l := range x.byFleet[fleet] {
		if !l.AtSite && !covers(l.inbound, action, target) && x.Taker(fleet, capability) == nil {
			return l.Link
		}
	}
	return nil
}

// Counts holds the numbers of a link's outbound tasks.
type Counts struct {
	Waiting int `json:"waiting,omitempty"`
	Held    int `json:"held,omitempty"`
}

// addCounts adds up the counts of all task shards, and returns the shards that did not report any.
func (s *Service) addCounts(ctx context.Context, links []Link) (missing []uint32) {
	ctx, cancel := s.r.WithPeerTimeout(ctx, listTimeout)
	defer cancel()
	type response struct {
		counts map[string]Counts
		err    error
	}
	shards := s.taskShards()
	responses := forEach(shards, func(shard *uint32) (r response) {
		r.counts, r.err = route.QueryLeader(ctx, s.r, *shard, route.MethodLinkCounts, *shard, s.CountsHere)
		return r
	})
	for i, r := range responses {
		if r.err != nil {
			missing = append(missing, shards[i])
			continue
		}
		for k := range links {
			links[k].Waiting += r.counts[links[k].Name].Waiting
			links[k].Held += r.counts[links[k].Name].Held
		}
	}
	return missing
}

// CountsHere returns the counts of a shard that this node leads, by site. It reads a backlog in cohorts, not by task.
func (s *Service) CountsHere(_ context.Context, shard uint32) (map[string]Counts, error) {
	table, machine := s.r.LeaseTable(shard), s.r.TaskShard(shard)
	if table == nil || machine == nil {
		return nil, problem.ErrNotLeader
	}
	term := table.LeaderTerm()
	index := s.Index()
	type queue struct{ fleet, capability string }
	ready := map[queue]int{}
	table.EachWaiting(nil, func(b *task.Brief, tasks int) {
		if b.State == ledger.StateReady && index.byFleet[b.Fleet] != nil {
			ready[queue{b.Fleet, b.Capability}] += tasks
		}
	})
	waiting, held := map[*Link]int{}, map[*Link]int{}
	for q, tasks := range ready {
		waiting[index.Taker(q.fleet, q.capability)] += tasks
	}
	index.EachAwaited(machine, func(l *Link, _ string) { held[l]++ })
	counts := map[string]Counts{}
	for agent, l := range index.byAgent {
		c := Counts{Waiting: waiting[l], Held: held[l]}
		known := table.EachLease(agent, func(task *task.Brief, _ uint64) {
			if !eligibility.IsCarrier(task.Capability) {
				c.Held++
			}
		})
		if !known {
			return nil, problem.ErrNotLeader
		}
		counts[l.Name] = c
	}
	if term == 0 || table.LeaderTerm() != term {
		return nil, problem.ErrNotLeader
	}
	return counts, nil
}

// EachAwaited calls fn for each task of a shard that is unknown until a link reports. fn must not use the shard.
func (x Index) EachAwaited(shard *route.TaskMachine, fn func(l *Link, fleet string)) {
	q := task.Query{States: []ledger.State{ledger.StateUnknown}, Peek: true}
	for more := !x.Empty(); more; {
		shard.View(func(t *task.Tasks) {
			var page task.Page
			if t.Counts()[ledger.StateUnknown] > 0 {
				page, _ = t.Scan(q) // reads only memory, so it cannot fail
			}
			for i := range page.Tasks {
				task := &page.Tasks[i]
				if l := x.byAgent[task.Agent]; l != nil && task.Txn != nil && task.Txn.Inquiry.Delegated {
					fn(l, task.Spec.Fleet)
				}
			}
			q.After, more = page.Next, page.More
		})
	}
}
