package console

import (
	"cmp"
	"slices"
	"sync"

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
)

// turningPoints lists the verbs that change the state of a task with steps.
var turningPoints = []string{ledger.VerbLease, ledger.VerbSuspend, ledger.VerbResume, ledger.VerbRelease, ledger.VerbComplete, ledger.VerbFail,
	ledger.VerbExpire, ledger.VerbCancel, ledger.VerbTimeout, ledger.VerbRetry, ledger.VerbDoubt, ledger.VerbResolve, ledger.VerbHandoffAccepted}

// recordsOf returns a task's audit records, oldest first. Beyond the first page, it reads only the turning points
// of a task with many steps.
func (v *visit) recordsOf(t *api.Task) (list []api.Record, e *api.Error) {
	f := api.AuditFilter{TaskID: t.TaskID, FleetID: t.FleetID, Shard: -1, Limit: api.MaxPage}
	p, e := load(v, audit.ListOp, f)
	if list = p.Records; e != nil || t.StepCount <= stepRecordsUpTo || len(list) == 0 {
		return list, e
	}
	if last := list[len(list)-1]; p.NextCursor != "" {
		var all contain.Group
		var mu sync.Mutex
		for _, verb := range turningPoints {
			later := f
			later.Verb, later.From = verb, last.Time
			all.Go(func() {
				p, failed := load(v, audit.ListOp, later)
				mu.Lock()
				defer mu.Unlock()
				e = cmp.Or(e, failed)
				list = append(list, slices.DeleteFunc(p.Records, func(r api.Record) bool { return r.Shard == last.Shard && r.Seq <= last.Seq })...)
			})
		}
		all.Wait()
		slices.SortStableFunc(list, func(a, b api.Record) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Seq, b.Seq)) })
	}
	return list, e
}

func isStepRecord(r api.Record) bool {
	return r.Verb == ledger.VerbStep || r.Verb == ledger.VerbStepOpen
}
