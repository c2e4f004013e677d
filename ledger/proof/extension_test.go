package proof

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
)

func TestExtension(t *testing.T) {
	c, logs := twoShardLogs(t)
	now := export(c, logs...)
	for _, size := range []int{0, 1, 255, 256, 257, len(logs[1].bodies)} {
		older := &Checkpoint{Cluster: cluster, Shards: []Head{c.Shards[0], logs[1].head(t, size)}}
		if _, err := VerifyExtension(bytes.NewReader(now), c, older, ""); err != nil {
			t.Errorf("from %d records: %v", size, err)
		}
		if size == 0 {
			continue
		}
		fork := &shardLog{shard: 1, bodies: slices.Clone(logs[1].bodies)}
		fork.bodies[size-1] = (&ledger.Record{Shard: 1, Seq: uint64(size), Verb: ledger.VerbApprove}).Append(nil)
		older.Shards[1].Root[0]++
		if _, err := VerifyExtension(bytes.NewReader(now), c, older, ""); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("1 to %d of shard 1", size)) {
			t.Errorf("from a fork of %d records: %v", size, err)
		}
		if shard, seq := FirstDifference(bytes.NewReader(export(older, logs[0], fork)), bytes.NewReader(now), older, c, ""); shard != 1 || seq != uint64(size) {
			t.Errorf("the first difference is %d/%d, want 1/%d", shard, seq, size)
		}
	}
	for want, older := range map[Kind]*Checkpoint{Foreign: {}, Truncated: {Cluster: cluster, Shards: []Head{{Shard: 1, Size: 999}}}} {
		_, err := VerifyExtension(bytes.NewReader(now), c, older, "")
		if f, ok := errors.AsType[*Fault](err); !ok || f.Kind != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
