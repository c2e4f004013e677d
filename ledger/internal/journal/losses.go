package journal

import (
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// MaxLosses limits the losses that a shard remembers. The audit log has all of them.
const MaxLosses = 32

// Losses is immutable, and ordered from the oldest.
type Losses []shard.Loss

func (l Losses) Last() shard.Loss {
	if len(l) == 0 {
		return shard.Loss{}
	}
	return l[len(l)-1]
}

func (l Losses) With(x shard.Loss) Losses {
	return append(slices.Clone(l[max(len(l)+1-MaxLosses, 0):]), x)
}

func (l Losses) Append(dst []byte) []byte {
	for _, x := range l {
		dst = wire.AppendUint(wire.AppendInt(wire.AppendInt(dst, x.FromMillis), x.ToMillis), x.EpochFloor)
		dst = wire.AppendBool(wire.AppendUint(wire.AppendUint(dst, x.Index), x.Seq), x.Salvaged)
	}
	return dst
}

func ReadLosses(r *wire.Reader) (l Losses) {
	for r.Err == nil && len(r.Rest()) > 0 {
		l = append(l, shard.Loss{FromMillis: r.Int(), ToMillis: r.Int(), EpochFloor: r.Uint(), Index: r.Uint(), Seq: r.Uint(), Salvaged: r.Bool()})
	}
	return l
}

// RecordLoss writes the shard's record of a loss.
func (j *Journal) RecordLoss(c *shard.ClusterRestored, index uint64, from, now int64) shard.Loss {
	detail := restoreDetail(c)
	if j.Rules >= shard.Format4 {
		if c.Salvaged() {
			detail = c.Source
		}
		detail = wire.Cut(wire.LossDetail(from, detail), wire.MaxDetailBytes)
	}
	j.Write(&shard.Record{Verb: shard.VerbClusterRestored, Index: index, TimeMillis: now, Detail: detail})
	return shard.Loss{FromMillis: from, ToMillis: now, EpochFloor: c.EpochFloor, Index: index, Seq: j.Head.Seq, Salvaged: c.Salvaged()}
}

func restoreDetail(c *shard.ClusterRestored) string {
	return wire.Cut(fmt.Sprintf("from cluster %s, %s; epochs up to %d are over", hex.EncodeToString(c.From[:]), c.Source, c.EpochFloor), wire.MaxDetailBytes)
}
