package ledger

// A request to release a reservation, withdraw a candidacy or deregister an agent can be delayed in
// the network until after its sender has acquired the same resource again. Each such resource
// therefore has a revision: the log index of the last command that requested it. An AsOf command
// carries a log index read before the command was first sent, and ignores resources with a later
// revision.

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

// appendRevision appends a revision to a row. Revision 0 is omitted, so such rows keep their
// released encoding.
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
