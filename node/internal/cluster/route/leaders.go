package route

import "sync"

// leaders tracks the presumed leader of each shard. This is only a routing hint: the recipient of a
// request verifies that it is the leader.
//
// Reports from the local replica and from peers are stored separately because they arrive on
// different goroutines. A peer's outdated report that it leads no shard can arrive after raft has
// named it leader. With a shared entry, that report would erase the leader, and raft announces each
// leader only once.
type leaders struct {
	mu struct {
		sync.Mutex
		own     map[uint32]uint64 // leader according to the local replica; 0 if none
		told    map[uint32]uint64 // leader according to peers; used when the local replica knows none
		terms   map[uint32]uint64 // raft term of each leader reported by peers
		away    map[uint32]bool   // shards whose local replica is not a member; the peers' reports take precedence
		changed chan struct{}
		logged  map[uint32]uint64 // leader most recently logged
	}
}

func newLeaders() *leaders {
	l := &leaders{}
	l.mu.own, l.mu.told, l.mu.terms, l.mu.away = map[uint32]uint64{}, map[uint32]uint64{}, map[uint32]uint64{}, map[uint32]bool{}
	l.mu.changed, l.mu.logged = make(chan struct{}), map[uint32]uint64{}
	return l
}

// known returns the shard's leader, or 0. The caller must hold mu.
func (l *leaders) known(shard uint32) uint64 {
	own, told := l.mu.own[shard], l.mu.told[shard]
	if own == 0 || told != 0 && l.mu.away[shard] {
		return told
	}
	return own
}

// update calls the function change under the lock, and wakes waiters if the shard's leader changed.
func (l *leaders) update(shard uint32, change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	was := l.known(shard)
	change()
	if l.known(shard) == was {
		return
	}
	close(l.mu.changed)
	l.mu.changed = make(chan struct{})
}

// Set records the leader reported by the local replica, or 0 for none. It discards earlier hints
// from peers.
func (l *leaders) Set(shard uint32, id uint64) {
	l.update(shard, func() { l.mu.own[shard], l.mu.told[shard] = id, 0 })
}

// member records whether the local replica is a member of the shard.
func (l *leaders) member(shard uint32, is bool) {
	l.update(shard, func() { l.mu.away[shard] = !is })
}

// hint records a peer's report that it does or does not lead a shard. The highest term wins. Hints
// are used when there is no local replica or it knows no leader.
func (l *leaders) hint(shard uint32, from, term uint64, leads bool) {
	l.update(shard, func() {
		switch {
		case leads && (term >= l.mu.terms[shard] || l.mu.told[shard] == 0):
			l.mu.told[shard], l.mu.terms[shard] = from, max(term, l.mu.terms[shard])
		case !leads && l.mu.told[shard] == from:
			l.mu.told[shard] = 0
		}
	})
}

// Of returns the shard's leader and a channel that is closed when any shard's leader changes.
func (l *leaders) Of(shard uint32) (uint64, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.known(shard), l.mu.changed
}

// Sole returns the node that leads all task shards below the given number, or 0.
func (l *leaders) Sole(shards uint32) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	id := l.known(1)
	for shard := uint32(2); shard < shards; shard++ {
		if l.known(shard) != id {
			return 0
		}
	}
	return id
}

// markLogged records id as the shard's last logged leader and reports whether that is a change.
func (l *leaders) markLogged(shard uint32, id uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	was := l.mu.logged[shard]
	l.mu.logged[shard] = id
	return was != id
}

// LogLeader logs a leader change. It ignores id 0, because package members reports shards that stay
// leaderless.
func (n *Router) LogLeader(shard uint32, id uint64) {
	if id != 0 && n.Leaders.markLogged(shard, id) {
		n.Background(func() { n.Cfg.Logger.Info("new leader", "layer", "L5", "shard", shard, "leader", n.NodeName(id)) })
	}
}
