package health

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// maxAwaitedShown limits the steps that an explanation lists.
const maxAwaitedShown = 10

// whySuspended explains a task that waits for its steps.
func (n *Health) whySuspended(ctx context.Context, w *api.Why, id ledger.TaskID) error {
	list, need, err := n.steps.Awaited(ctx, id)
	if err != nil {
		return err
	}
	switch {
	case len(list) == 1:
		w.Summary = "is suspended and waits for " + describeAwaited(&list[0])
	case need >= len(list):
		w.Summary = fmt.Sprintf("is suspended and waits for %d steps", need)
	default:
		w.Summary = fmt.Sprintf("is suspended and waits for any %d of its steps", need)
	}
	for i := range list[:min(len(list), maxAwaitedShown)] {
		s := &list[i]
		if len(list) > 1 {
			w.Details = append(w.Details, describeAwaited(s))
		}
		switch {
		case s.Kind == api.StepQuestion:
			w.Details = append(w.Details, fmt.Sprintf("quorate task answer %s %q VALUE", id, s.Name))
		case s.Kind == api.StepChild && s.TaskID != "" && len(list) == 1:
			w.Details = append(w.Details, "quorate task why "+s.TaskID)
		}
	}
	if len(list) > maxAwaitedShown {
		w.Details = append(w.Details, "quorate task steps "+id.String()+" lists all")
	}
	return nil
}

func describeAwaited(s *api.Step) string {
	text := fmt.Sprintf("%s %q", s.Kind, s.Name)
	if s.TaskID != "" {
		text += ", task " + s.TaskID
	}
	if s.Question != nil && s.Question.To != "" {
		text += " to " + s.Question.To
	}
	if s.DueAt != nil {
		text += " until " + s.DueAt.Format(time.RFC3339)
	}
	return text
}
