package ledger

// A request that ends a reservation, a candidacy or a registration can be delayed, on its
// way to the cluster or between nodes, until its sender has acquired the same thing again.
// Each of them therefore has a revision: the log index of the last command that requested
// it. The AsOf commands carry a log index that was read before they were first sent, and
// leave anything with a later revision alone.

const (
	kindUnreserveAsOf       kind = 170
	kindLeaderResignAsOf    kind = 171
	kindAgentDeregisterAsOf kind = 172
	kindLeaderRenew         kind = 173
)

// revision returns the revision that the command at index assigns: 0 before Format3.
func (j *journal) revision(index uint64) uint64 {
	if j.rules < Format3 {
		return 0
	}
	return index
}

// appendRevision ends a row with a revision. Rows without one keep their released encoding.
func appendRevision(dst []byte, revision uint64) []byte {
	if revision == 0 {
		return dst
	}
	return appendUint(dst, revision)
}

func readRevision(r *reader) uint64 {
	if r.err != nil || len(r.rest()) == 0 {
		return 0
	}
	revision := r.uint()
	if revision == 0 {
		r.fail("revision 0 is not stored")
	}
	return revision
}
