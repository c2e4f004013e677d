package tasks

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// RetryKey returns the key of a link's copy that replaces a failed copy. The first replacement is round 2.
func RetryKey(key string, round int) string { return fmt.Sprintf("%s~%d", key, round) }

func isCopy(t *api.Task) bool {
	return t.CreatedByStep && strings.HasPrefix(t.SubmittedBy, api.LinkAgentPrefix)
}

// relatedCopies returns the other copies that have the input of a link's copy: those of its original's retries, verifiers
// and rollbacks. Each has its own carrier, so none is a descendant. A copy follows the copy through which it was found.
func (n *Tasks) relatedCopies(ctx context.Context, id ledger.TaskID) ([]ledger.TaskID, error) {
	root, err := n.readTask(ctx, id)
	if err != nil && !isNotFound(err) {
		return nil, err
	}
	if !isCopy(&root) || !isTerminal(root.State) {
		return nil, nil
	}
	hooks, err := n.hookCopies(ctx, root.FleetID)
	if err != nil {
		return nil, err
	}
	var related []string
	for queue := []*api.Task{&root}; len(queue) > 0; queue = queue[1:] {
		t := queue[0]
		retries, err := n.retryCopies(ctx, t)
		if err != nil {
			return nil, err
		}
		for _, found := range append(retries, hooks[t.IdempotencyKey]...) {
			if found.TaskID != root.TaskID && !slices.Contains(related, found.TaskID) {
				related = append(related, found.TaskID)
				queue = append(queue, found)
			}
		}
	}
	return parseIDs(related), nil
}

// retryCopies returns the copies that have replaced a failed copy.
func (n *Tasks) retryCopies(ctx context.Context, first *api.Task) (list []*api.Task, err error) {
	for t := first; t.State != ledger.StateCompleted.String(); {
		t, err = ByKey(ctx, n, first.FleetID, RetryKey(first.IdempotencyKey, len(list)+2))
		sameCapability := t != nil && t.Action == first.Action && t.Target == first.Target
		if !sameCapability || !isCopy(t) && !t.Evicted {
			break
		}
		list = append(list, t)
	}
	return list, err
}

// hookCopies returns a fleet's copies of verify and rollback tasks, by the key of the copy that they are about.
func (n *Tasks) hookCopies(ctx context.Context, fleet string) (map[string][]*api.Task, error) {
	hooks := map[string][]*api.Task{}
	for f := (api.TaskFilter{FleetID: fleet, Text: " of ", Limit: api.MaxPage}); ; { // as in the description "rollback of ID"
		page, err := n.list(ctx, f, nil)
		for _, t := range page.Tasks {
			var about struct {
				Verify   string `json:"verify"`
				Rollback string `json:"rollback"`
				Key      string `json:"idempotency_key"`
			}
			_ = json.Unmarshal(t.Context, &about) // other tasks may have any context
			original := cmp.Or(about.Verify, about.Rollback)
			if isCopy(&t) && original != "" && strings.HasSuffix(t.Description, original) {
				key := cmp.Or(about.Key, original)
				t.Input, t.Context, t.Result = nil, nil, nil
				hooks[key] = append(hooks[key], &t)
			}
		}
		f.Cursor = page.NextCursor
		if err != nil || f.Cursor == "" {
			return hooks, err
		}
	}
}

// familiesOfCopies is like family for the related copies of root, and includes their carriers. It fails if a copy has not
// been reported, because a repeated erasure could not find the carrier of an erased copy.
func (n *Tasks) familiesOfCopies(ctx context.Context, root ledger.TaskID, copies []ledger.TaskID) (all []ledger.TaskID, remains *api.Error, _ error) {
	for _, id := range copies {
		carriers, unreported, err := n.carriersOf(ctx, id)
		if err != nil {
			return nil, nil, err
		}
		if unreported != nil {
			unreported.Detail = "task " + id.String() + " is erased with task " + root.String() + ", but its link has not reported its outcome"
			return nil, nil, unreported
		}
		family, left, err := n.family(ctx, id)
		if err != nil {
			return nil, nil, err
		}
		all = slices.Concat(all, family, carriers)
		remains = cmp.Or(remains, left)
	}
	return all, remains, nil
}
