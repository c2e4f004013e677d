package wire

// RowVersion is the first byte of a checkpoint row. Tasks with a Txn or stored fields use a later one.
const RowVersion = 1

// A request to release a reservation, withdraw a candidacy or deregister an agent can be delayed in
// the network until after its sender has acquired the same resource again. Each such resource
// therefore has a revision: the log index of the last command that requested it. An AsOf command
// carries a log index read before the command was first sent, and ignores resources with a later
// revision.

// AppendRevision appends a revision to a row. Revision 0 is omitted, so such rows keep their
// released encoding.
func AppendRevision(dst []byte, revision uint64) []byte {
	if revision == 0 {
		return dst
	}
	return AppendUint(dst, revision)
}

func ReadRevision(r *Reader) uint64 {
	if r.Err != nil || len(r.Rest()) == 0 {
		return 0
	}
	revision := r.Uint()
	if revision == 0 {
		r.Fail("revision 0 is not stored")
	}
	return revision
}

func AppendUint32s(dst []byte, list []uint32) []byte {
	dst = AppendUint(dst, uint64(len(list)))
	for _, n := range list {
		dst = AppendUint(dst, uint64(n))
	}
	return dst
}

func ReadUint32s(r *Reader) (list []uint32) {
	for range r.Count(1) {
		list = append(list, r.Uint32())
	}
	return list
}
