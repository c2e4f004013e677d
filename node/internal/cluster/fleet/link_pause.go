package fleet

import (
	"context"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
)

// maxPausedCopies is the number of task IDs that fit in one resource.
const maxPausedCopies = 1000

// storedPause is the resource of a pause.
type storedPause struct {
	api.Pause
	Tasks []string `json:"tasks,omitempty"` // all tasks of a link's pause; TaskID is the first
}

// PauseCopies replaces the tasks that the link of a site has paused. It stores the new pauses before it deletes the old.
func (s *Service) PauseCopies(ctx context.Context, fleet, site string, ids []string) error {
	agent := api.LinkAgentPrefix + site
	ctx = api.WithCaller(ctx, api.Caller{Name: agent})
	old, err := s.pauses.List(ctx, fleet)
	if err != nil {
		return err
	}
	old = slices.DeleteFunc(old, func(x resource.Item[storedPause]) bool { return x.Value.Site != site })
	// The last comes first, because new tasks push others into later resources.
	for _, tasks := range slices.Backward(slices.Collect(slices.Chunk(ids, maxPausedCopies))) {
		p := storedPause{api.Pause{FleetID: fleet, TaskID: tasks[0], Site: site, PausedBy: agent, Reason: "their originals are paused"}, tasks}
		if _, err := s.pauses.Put(ctx, resource.Write[storedPause]{Fleet: fleet, Name: p.TaskID, Expect: resource.Any, Value: p}); err != nil {
			return err
		}
		old = slices.DeleteFunc(old, func(x resource.Item[storedPause]) bool { return x.Name == p.TaskID })
	}
	for _, x := range old {
		if err := s.pauses.Delete(ctx, fleet, x.Name, resource.Any); err != nil {
			return err
		}
	}
	s.r.Propagate(ctx)
	return nil
}
