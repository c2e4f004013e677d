package client

import (
	"context"
	"slices"

	"github.com/quorate/quorate/node/api"
)

// AllSteps returns every step of a task once, in the order of their last change.
func (c *Client) AllSteps(ctx context.Context, id string) (steps []api.Step, err error) {
	latest := map[string]uint64{} // a step that finishes between two pages is in both
	for page := (api.StepPage{More: true}); page.More; {
		if page, err = c.Steps(ctx, id, page.Next, 0); err != nil {
			return nil, err
		}
		for _, s := range page.Steps {
			latest[s.Name] = s.Seq
		}
		steps = append(steps, page.Steps...)
	}
	return slices.DeleteFunc(steps, func(s api.Step) bool { return latest[s.Name] != s.Seq }), nil
}
