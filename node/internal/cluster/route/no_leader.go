package route

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// NoLeader returns the error no_leader, with a hint that names the shard's replicas.
func (n *Router) NoLeader(shard uint32) *api.Error {
	return n.withReplicas(problem.NoLeader(shard), shard)
}

func (n *Router) withReplicas(e *api.Error, shard uint32) *api.Error {
	if n.Store == nil || n.Peers == nil {
		return e
	}
	st, _ := n.Store.ShardStatus(shard)
	voters := st.Voters
	if p, placed := n.Placement(shard); placed && !slices.Contains(voters, n.ID.RaftID) {
		voters = p.Voters
	}
	if len(voters) == 0 {
		return e
	}
	names := make([]string, len(voters))
	for i, id := range voters {
		if names[i] = n.NodeName(id); id != n.ID.RaftID && !n.Peers.Up(id) {
			names[i] += " (unreachable)"
		}
	}
	slices.Sort(names)
	return e.WithHint("shard %d has its replicas on %s; %d of them must be up and connected. Check `quorate status`; if too many have lost their data, see `quorate restore --help`",
		shard, strings.Join(names, ", "), len(voters)/2+1)
}
