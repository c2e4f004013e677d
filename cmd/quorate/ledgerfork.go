package main

import (
	"errors"

	"github.com/quorate/quorate/node/api"
)

// compareLedgers returns an error if a node has a bad record or two nodes have different histories. For
// each shard, every log must be a prefix of the longest one. headAt fetches a node's tree head at a
// given size.
func compareLedgers(all []api.LedgerVerification, headAt func(node int, shard uint32, size uint64) (api.LedgerHead, error)) error {
	type end struct {
		node int
		api.LedgerHead
	}
	longest := map[uint32]end{}
	for i, v := range all {
		if !v.OK {
			return api.Errorf(500, 7, "ledger_corrupt", api.RetryLater, "node %s, shard %d: first bad record %d: %s", v.NodeID, v.Bad[0].Shard, v.Bad[0].Seq, v.Bad[0].Reason).
				WithHint("the node repairs damaged records from its peers; verify again after its log reports the repair")
		}
		for _, h := range v.Heads {
			if l, ok := longest[h.Shard]; !ok || h.Size > l.Size {
				longest[h.Shard] = end{i, h}
			}
		}
	}
	for i, v := range all {
		for _, h := range v.Heads {
			l := longest[h.Shard]
			had := l.LedgerHead
			if h.Size < l.Size && h.Size > 0 {
				var err error
				if had, err = headAt(l.node, h.Shard, h.Size); err != nil {
					return notCompared(err, v.NodeID, all[l.node].NodeID)
				}
			}
			if i != l.node && h.Size > 0 && had.Hash != h.Hash {
				return api.Errorf(500, 7, "ledgers_differ", api.RetryNo, "shard %d: nodes %s and %s have different histories within the first %d records", h.Shard, all[l.node].NodeID, v.NodeID, h.Size).
					WithHint("keep both data directories, since each may hold records that the other lost. Run `quorate doctor` on a third node to see which history the cluster follows. " +
						"To recover the other history, use `quorate restore --from-survivor`; to discard it, run `quorate node remove` and then `quorate node add`")
			}
		}
	}
	return nil
}

// notCompared returns the error for two histories that could not be compared.
func notCompared(err error, a, b string) error {
	e := api.Errorf(500, 7, "ledgers_not_compared", api.RetryLater, "each node's audit log verifies, but those of %s and %s could not be compared: %v", a, b, err)
	if known, ok := errors.AsType[*api.Error](err); ok {
		e.Hint = known.Hint
	}
	return e
}
