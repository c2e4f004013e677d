package audit

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Submission returns the record that created a task, or nil if it has left the journal.
func (n *Audit) Submission(ctx context.Context, id string) (*api.Record, error) {
	for f := (api.AuditFilter{TaskID: id, Shard: -1}); ; {
		page, err := n.Audit(ctx, f)
		if err != nil {
			return nil, err
		}
		for i := range page.Records {
			if r := &page.Records[i]; r.Verb == ledger.VerbSubmit || r.Verb == ledger.VerbDeclare {
				return r, nil
			}
		}
		if f.Cursor = page.NextCursor; f.Cursor == "" {
			return nil, nil
		}
	}
}
