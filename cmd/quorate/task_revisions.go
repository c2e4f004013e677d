package main

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// revisionGroup is a capability with one revision.
type revisionGroup struct {
	Capability string `json:"capability"`
	Revision   int    `json:"revision"`
}

// revisionCount counts the runs of a group that may need its code.
type revisionCount struct {
	revisionGroup
	Open      int `json:"open"`
	Retryable int `json:"retryable"` // ended without completing
}

// uncompletedStates are the states from which a task's handler can run again without a fork.
var uncompletedStates = []string{"submitted", "awaiting_approval", "ready", "assigned", "running", "unknown", "rolling_back",
	"failed", "cancelled", "timed_out", "rolled_back"}

// countRevisions reads every matching task, because the ledger has no index of revisions.
func (c *taskListCmd) countRevisions(ctx context.Context, con console, cl *client.Client, f api.TaskFilter) error {
	if c.Count || c.ByCause || c.Partial {
		return usageError{errors.New("--by-revision cannot be combined with --count, --by-cause or --partial")}
	}
	if c.Last != 0 || c.Cursor != "" {
		return usageError{errors.New("a count covers every match; omit --last and --cursor")}
	}
	if len(f.States) == 0 {
		f.States = uncompletedStates
	}
	f.Limit = api.MaxPage
	f.Newest = true
	f.Brief = true
	counts := map[revisionGroup]revisionCount{}
	for more := true; more; more = f.Cursor != "" {
		page, err := cl.Tasks(ctx, f)
		if err != nil {
			return err
		}
		for i := range page.Tasks {
			countRevision(counts, &page.Tasks[i])
		}
		f.Cursor = page.NextCursor
	}
	rows := slices.AppendSeq([]revisionCount{}, maps.Values(counts))
	slices.SortFunc(rows, func(a, b revisionCount) int {
		return cmp.Or(cmp.Compare(a.Capability, b.Capability), cmp.Compare(a.Revision, b.Revision))
	})
	if c.JSON {
		return asJSON(con, map[string]any{"revisions": rows}, nil)
	}
	return printList(con.out, "CAPABILITY REVISION OPEN RETRYABLE", rows, func(r revisionCount) []string {
		return []string{r.Capability, strconv.Itoa(r.Revision), strconv.Itoa(r.Open), strconv.Itoa(r.Retryable)}
	})
}

func countRevision(counts map[revisionGroup]revisionCount, t *api.Task) {
	group := revisionGroup{t.Action + ":" + t.Target, t.Revision}
	count := counts[group]
	count.revisionGroup = group
	switch {
	case t.State == "completed":
		return
	case t.CompletedAt == nil:
		count.Open++
	default:
		count.Retryable++
	}
	counts[group] = count
}
