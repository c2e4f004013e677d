package ledger

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
)

// TestFormatSurvivesCheckpoints checks that a shard keeps its format across checkpoints and is never
// downgraded. Its output must be readable by build 5c1d095 in format 1 and by build 2074e12 in
// format 2.
func TestFormatSurvivesCheckpoints(t *testing.T) {
	for _, shard := range []struct {
		name  string
		state func(Cold) (apply func(Command) Outcome, format func() uint8, freeze func() []byte, restore func([]byte) error)
	}{
		{"tasks", func(cold Cold) (func(Command) Outcome, func() uint8, func() []byte, func([]byte) error) {
			s := NewTasks(1, cold, func([]byte) {})
			return func(c Command) Outcome { o, _ := s.Apply(At{Index: 1}, c.Append(nil), nil); return o }, s.Format,
				func() []byte { _, _, meta := s.Freeze(); s.Thaw(); return meta }, s.Restore
		}},
		{"control", func(cold Cold) (func(Command) Outcome, func() uint8, func() []byte, func([]byte) error) {
			c := NewControl(cold, func([]byte) {})
			return func(x Command) Outcome { o, _ := c.Apply(At{Index: 1}, x.Append(nil), nil); return o }, c.Format,
				func() []byte { _, _, meta := c.Freeze(); c.Thaw(); return meta }, c.Restore
		}},
	} {
		t.Run(shard.name, func(t *testing.T) {
			cold := ledgertest.NewMemCold()
			apply, format, freeze, _ := shard.state(cold)
			apply(&AuditFormat{Version: AuditFormatNow})
			if meta := freeze(); format() != Format1 || meta[0] != journal.MetaVersion2 {
				t.Fatalf("format %d writes checkpoints of version %d, build 5c1d095 reads up to %d", format(), meta[0], journal.MetaVersion2)
			}
			apply(&Format{Version: Format2})
			if meta := freeze(); format() != Format2 || meta[0] != journal.MetaVersion3 || meta[2] != Format2 {
				t.Fatalf("format %d writes checkpoints of version %d for format %d, build 2074e12 reads version %d and format 2", format(), meta[0], meta[2], journal.MetaVersion3)
			}
			if o := apply(&Format{Version: FormatNow}); o.Code != OK || format() != FormatNow {
				t.Fatalf("raised to %d: %+v", format(), o)
			}
			if o := apply(&Format{Version: Format1}); !o.Replayed || format() != FormatNow {
				t.Fatalf("downgrade to format %d: %+v", format(), o)
			}
			meta := freeze()
			_, again, _, restore := shard.state(cold)
			if err := restore(meta); err != nil || again() != FormatNow {
				t.Fatalf("restored with format %d: %v", again(), err)
			}
			meta[2]++
			if err := restore(meta); err == nil || !strings.Contains(err.Error(), "is not known, this build knows up to") {
				t.Errorf("a checkpoint of a later format: %v", err)
			}
		})
	}
}
