package durable

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"reflect"

	"github.com/quorate/quorate/node/api"
)

// Tasks yields all tasks that a filter selects, or ends with an error. The filter's fleet defaults to the app's, and its
// Limit is the size of a page. It ignores Partial.
func (app *App) Tasks(ctx context.Context, filter api.TaskFilter) iter.Seq2[api.Task, error] {
	return func(yield func(api.Task, error) bool) {
		f := app.wholeFleet(filter)
		for {
			page, err := app.clientFor(ctx).Tasks(app.traced(ctx), f)
			if err != nil {
				yield(api.Task{}, err)
				return
			}
			for _, t := range page.Tasks {
				if !yield(t, nil) {
					return
				}
			}
			if page.NextCursor == "" {
				return
			}
			f.Cursor = page.NextCursor
		}
	}
}

// Count returns the exact number of tasks that [App.Tasks] would yield.
func (app *App) Count(ctx context.Context, filter api.TaskFilter) (int, error) {
	r := api.TaskCountRequest{TaskFilter: app.wholeFleet(filter)}
	for {
		page, err := app.clientFor(ctx).CountTasks(app.traced(ctx), r)
		if err != nil || page.NextCursor == "" {
			return page.Count, err
		}
		r.Cursor = page.NextCursor
	}
}

// Bulk cancels, retries, dismisses or purges the tasks that [App.Tasks] would yield. After each request it passes the
// totals to progress, which may be nil. To confirm a dry run or to continue after an error, pass the result's Cutoff.
func (app *App) Bulk(ctx context.Context, filter api.TaskFilter, r api.BulkRequest, progress func(api.BulkResult)) (api.BulkResult, error) {
	if !r.All && !hasCondition(filter) { // the cluster would take the app's fleet for a filter
		return api.BulkResult{}, errors.New("durable: the filter is empty; pass one, or set All")
	}
	return app.clientFor(ctx).Bulk(app.traced(ctx), app.wholeFleet(filter), r, progress)
}

// hasCondition reports whether a filter can exclude a task.
func hasCondition(f api.TaskFilter) bool {
	paging := api.TaskFilter{Limit: f.Limit, Cursor: f.Cursor, Brief: f.Brief, Partial: f.Partial, States: f.States}
	return len(f.States) > 0 || !reflect.DeepEqual(f, paging)
}

// wholeFleet applies a filter to the app's fleet on every shard, because no result could name a missing shard.
func (app *App) wholeFleet(f api.TaskFilter) api.TaskFilter {
	f.FleetID = cmp.Or(f.FleetID, app.fleet)
	f.Partial = false
	return f
}
