package audit

import "github.com/quorate/quorate/node/internal/cluster/route"

// Audit serves the audit log. It maintains the hashes, index and archives of each shard that has a
// local replica.
type Audit struct {
	JournalRepaired func(damage string) // may be nil
	// JournalLost, if set, is called when a node without peers finds damaged records or hashes.
	JournalLost func(error)

	*route.Router
	MerkleLogs *merkleLogs
	archives   archiver
}

// New opens the node's audit directory and signing key, and registers the RPC handlers.
func New(r *route.Router) (*Audit, error) {
	t, err := openMerkleLogs(r.Cfg, r.ID.NodeID, r.ID.RaftID, [16]byte(r.ID.ClusterID))
	if err != nil {
		return nil, err
	}
	n := &Audit{Router: r, MerkleLogs: t}
	n.archives.mu.until, n.archives.mu.failed = map[uint32]recordsWait{}, map[uint32]error{}
	n.archives.mu.turn = map[uint32]chan struct{}{}
	n.registerHandlers()
	route.Handle(r, route.MethodLogPosition, n.endAtLeader)
	return n, nil
}

// Run starts the hashing and archiving loops.
func (n *Audit) Run() {
	n.Loop(n.trailLoop)
	n.Loop(n.archiveLoop)
}
