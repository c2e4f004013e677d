package console

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func TestOverviewLinksAFailedTaskByName(t *testing.T) {
	for key, name := range map[string]string{"order-7": "order-7", "": id[len(id)-6:]} {
		failed := api.Task{TaskID: id, State: "failed"}
		failed.IdempotencyKey = key
		table := (&fake{state: "failed"}).table()
		tasks.GetOp.Override(table, func(context.Context, ops.Wait) (api.Task, error) { return failed, nil })
		tasks.CountOp.Override(table, func(context.Context, api.TaskCountRequest) (api.TaskCount, error) {
			return api.TaskCount{Count: 1, Exact: true, Groups: []api.TaskGroup{{Count: 1, TaskID: id}}}, nil
		})
		h := New(table, Config{Logger: slog.New(slog.DiscardHandler)})
		expectPage(t, h, "", nil, id+`">Task `+name+"</a> has had")
	}
}

func TestNavigationSaysThatItCountsOpenTasks(t *testing.T) {
	h := New((&fake{state: "ready"}).table(), Config{Logger: slog.New(slog.DiscardHandler)})
	frame, _, _ := strings.Cut(ask(h, http.MethodGet, Prefix, nil).Body.String(), "<main")
	if want := "</b> <span>open<"; !strings.Contains(frame, want) {
		t.Errorf("the navigation lacks %q: %s", want, frame)
	}
}
