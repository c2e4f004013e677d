package board

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// A runner saves its question in the checkpoint before it opens the step. Reply waits for the step, because
// an earlier answer would be queued as a signal and never read.
const (
	openTimeout = 10 * time.Second
	openPoll    = 100 * time.Millisecond
)

// Reply answers the open question of a crew's task in the name of by. If there is none, the error says
// what to do instead.
func Reply(ctx context.Context, c *client.Client, t api.Task, text, by string) (api.Step, error) {
	value, err := json.Marshal(text)
	if err != nil {
		return api.Step{}, err
	}
	for began := time.Now(); ; {
		steps, err := c.AllSteps(ctx, t.TaskID)
		if err != nil {
			return api.Step{}, err
		}
		name, item := backlog.StateOf(&t).QuestionStep, backlog.ItemOf(&t)
		i := slices.IndexFunc(steps, func(s api.Step) bool { return s.Kind == api.StepQuestion && s.Name == name })
		switch {
		case t.CompletedAt != nil || item.DecidedBy != "":
			return api.Step{}, noQuestion(item)
		case i >= 0 && steps[i].State == api.StepOpen:
			return c.Signal(ctx, t.TaskID, api.SignalRequest{Name: name, Value: value, By: by, Key: "auto-" + rand.Text()})
		case i >= 0 && steps[i].State == api.StepDone && backlog.StateOf(&t).Phase == backlog.PhaseAsk:
			return api.Step{}, fmt.Errorf("%s has already answered the question of task %s with %s; the task continues in `quorate crew run`",
				oneLine(steps[i].By), t.TaskID, oneLine(string(steps[i].Value)))
		case !item.TakesReply():
			return api.Step{}, noQuestion(item)
		case time.Since(began) > openTimeout:
			return api.Step{}, fmt.Errorf("the runner has not opened the question of task %s yet; check that `quorate crew run` is running, and reply again", t.TaskID)
		}
		if !ctxtime.Sleep(ctx, openPoll) {
			return api.Step{}, ctx.Err()
		}
		if t, err = c.Task(ctx, t.TaskID, 0); err != nil {
			return api.Step{}, err
		}
	}
}

// noQuestion explains why an item takes no reply.
func noQuestion(it backlog.Item) error {
	instead := "to change the request, run `quorate task cancel " + it.TaskID + "` and add a new task"
	switch it.Status {
	case backlog.NeedsYou:
		return fmt.Errorf("task %s has no open question. %s", it.TaskID, oneLine(it.Detail))
	case backlog.Merged, backlog.Closed:
		instead = "request further changes with `quorate crew add`"
	case backlog.Failed, backlog.Cancelled:
		instead = "run it again with `quorate task retry " + it.TaskID + "`, or add a new task with `quorate crew add`"
	}
	return fmt.Errorf("task %s has no open question (status: %s); %s", it.TaskID, it.Status, instead)
}
