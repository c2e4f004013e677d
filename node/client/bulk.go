package client

import (
	"context"
	"errors"

	"github.com/quorate/quorate/node/api"
)

// BulkPage runs one page of a bulk operation. Most callers want [Client.Bulk].
func (c *Client) BulkPage(ctx context.Context, f api.TaskFilter, r api.BulkRequest) (api.BulkResult, error) {
	if !f.Before.IsZero() { // no query parameter carries it
		return api.BulkResult{}, errors.New("client: Before does not apply to a bulk operation; use Until")
	}
	return post[api.BulkResult](ctx, c, requestTimeout, "/v1/task-bulk?"+taskQuery(&f).Encode(), r)
}

// Bulk cancels, retries, dismisses or purges the tasks that a filter selects, or counts them if r.DryRun is set.
// It leaves tasks alone that were created, retried or finished after r.Cutoff, which comes from a dry run and defaults to now.
// After each page it passes the totals to progress, which may be nil.
//
// With an error it returns the totals so far. To continue, call it again with their Cutoff.
func (c *Client) Bulk(ctx context.Context, f api.TaskFilter, r api.BulkRequest, progress func(api.BulkResult)) (api.BulkResult, error) {
	if r.Cutoff == "" && !r.DryRun {
		probe := r
		probe.DryRun = true
		first, err := c.BulkPage(ctx, f, probe)
		if err != nil {
			return api.BulkResult{}, err
		}
		r.Cutoff = first.Cutoff
	}
	total := api.BulkResult{Cutoff: r.Cutoff, NextCursor: f.Cursor}
	for {
		page, err := c.BulkPage(ctx, f, r)
		if err != nil {
			return total, err
		}
		total.Add(page)
		if progress != nil {
			progress(total)
		}
		if page.NextCursor == "" {
			return total, nil
		}
		f.Cursor = page.NextCursor
		r.Cutoff = page.Cutoff
	}
}
