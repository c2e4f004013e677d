package prune

import (
	"context"
	"slices"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/raftstore"
)

// A deleted task is gone on every replica, so one node's shortage must not decide it. A node deletes only as much
// as a majority of the shard's voters needs. A voter needs a deletion in two cases:
//
//   - It is at least as short of space as this node. The least short node of a majority therefore acts, and stops by
//     its own measurement, although its peers have not yet compacted their copies.
//   - This node's data would exceed the voter's budget. Files that are not part of a replica do not count.
//
// A voter that does not respond needs nothing.

// demand is one node's need for one kind of deletion.
type demand struct {
	ShortBytes int64 `json:"short_bytes"` // missing space, measured after reclaiming
	LimitBytes int64 `json:"limit_bytes"` // the budget allows this much data; 0: any amount
}

// demands is the response to route.MethodSpaceDemands. Prune is zero under the policy refuse.
type demands struct {
	Prune demand `json:"prune"`
	Trim  demand `json:"trim"`
}

func (s *Service) demandsHere(context.Context, struct{}) (demands, error) {
	tight, low := raftstore.BudgetLimits(s.r.Store.DiskHealth().BudgetBytes)
	d := demands{Trim: demand{s.trimShort.Load(), low}}
	if s.r.Cfg.PruneDisk {
		d.Prune = demand{s.pruneShort.Load(), tight}
	}
	return d, nil
}

// shortage describes the node that wants to delete.
type shortage struct {
	shortBytes int64 // see demand
	dataBytes  int64 // size of its replicas and archives
}

// over returns the part of the shortage that is caused by data beyond a limit.
func (x shortage) over(limit int64) int64 {
	if limit == 0 {
		return 0
	}
	return min(max(x.dataBytes-limit, 0), x.shortBytes)
}

// agreed returns the part of the shortage that a majority of the voters shares.
func (x shortage) agreed(voters []demand) int64 {
	if len(voters) == 0 {
		return 0
	}
	needs := make([]int64, len(voters))
	for i, d := range voters {
		needs[i] = x.over(d.LimitBytes)
		if d.ShortBytes >= x.shortBytes {
			needs[i] = x.shortBytes
		}
	}
	slices.Sort(needs)
	return needs[(len(needs)-1)/2]
}

// agreedShards returns the local shards whose majority shares a part of the shortage, and the smallest such part.
func (s *Service) agreedShards(x shortage, kind func(demands) demand) (shards []uint32, bytes int64) {
	var nodes []uint64
	for _, member := range s.r.Members() {
		nodes = append(nodes, member.RaftID)
	}
	responses := route.Poll(s.r, nodes, route.MethodSpaceDemands, s.demandsHere)
	for _, st := range s.r.Store.Status() {
		var voters []demand
		for _, id := range st.Voters {
			voters = append(voters, kind(responses[id]))
		}
		if part := x.agreed(voters); part > 0 {
			shards = append(shards, st.Shard)
			if bytes == 0 || part < bytes {
				bytes = part
			}
		}
	}
	return shards, bytes
}
