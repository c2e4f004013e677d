package console

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/contain"
)

const (
	// stepRecordsUpTo is the number of steps beyond which a task's history omits their records.
	stepRecordsUpTo = 20
	// historyShown limits the records in the history of a task with steps, which may have been suspended thousands of times.
	historyShown = 200
	// maxRecordsRead is the number of records after which a search of the audit log stops.
	maxRecordsRead = 3 * api.MaxPage
)

// turningPoints lists the verbs that change the state of a task with steps.
var turningPoints = []string{ledger.VerbLease, ledger.VerbSuspend, ledger.VerbResume, ledger.VerbRelease, ledger.VerbComplete, ledger.VerbFail,
	ledger.VerbExpire, ledger.VerbCancel, ledger.VerbTimeout, ledger.VerbRetry, ledger.VerbDoubt, ledger.VerbResolve, ledger.VerbHandoffAccepted,
	ledger.VerbRollback, ledger.VerbRolledBack, ledger.VerbDismiss}

// records is the result of a search of the audit log.
type records struct {
	list    []api.Record // oldest first
	partial bool         // later records may be missing
	err     *api.Error
}

// readRecords follows a search's cursor until it has enough records. A short or empty page does not end the search,
// because a busy node ends its pages early.
func (v *visit) readRecords(f api.AuditFilter, enough int) (r records) {
	f.Shard = -1
	f.Limit = api.MaxPage
	_, r.err = part(v, &audit.ListOp.Operation, func(ctx context.Context) (any, error) {
		for ctx.Err() == nil {
			p, err := audit.ListOp.Call(ctx, v.table, f)
			if err != nil {
				return nil, err
			}
			r.list = append(r.list, p.Records...)
			r.partial = p.NextCursor != ""
			if !r.partial || len(r.list) >= enough {
				return nil, nil
			}
			f.Cursor = p.NextCursor
		}
		return nil, ctx.Err()
	})
	return r
}

// recordsOf returns a task's audit records. Beyond the first thousand, it reads only the turning points of a task with
// many steps.
func (v *visit) recordsOf(t *api.Task) records {
	f := api.AuditFilter{TaskID: t.TaskID, FleetID: t.FleetID}
	if t.StepCount <= stepRecordsUpTo {
		return v.readRecords(f, maxRecordsRead)
	}
	all := v.readRecords(f, api.MaxPage)
	if all.err != nil || !all.partial {
		return all
	}
	last := all.list[len(all.list)-1]
	f.From = last.Time
	later := make([]records, len(turningPoints))
	var reading contain.Group
	for i, verb := range turningPoints {
		byVerb := f
		byVerb.Verb = verb
		reading.Go(func() { later[i] = v.readRecords(byVerb, maxRecordsRead) })
	}
	reading.Wait()
	all.partial = false
	for _, found := range later {
		all.partial = all.partial || found.partial
		all.err = cmp.Or(all.err, found.err)
		all.list = append(all.list, slices.DeleteFunc(found.list, func(r api.Record) bool { return r.Shard == last.Shard && r.Seq <= last.Seq })...)
	}
	slices.SortStableFunc(all.list, func(a, b api.Record) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Seq, b.Seq)) })
	return all
}

func isStepRecord(r api.Record) bool {
	return r.Verb == ledger.VerbStep || r.Verb == ledger.VerbStepOpen
}
