package backlog

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

func TestRecentOmitsOnlyOldTasksThatNeedNothing(t *testing.T) {
	old := time.Unix(0, 0)
	got := ""
	for _, task := range Recent([]api.Task{
		{TaskID: "a", State: "completed", CompletedAt: &old},
		{TaskID: "b", State: "failed", CompletedAt: &old},
		{TaskID: "c", State: "ready"},
		{TaskID: "d", State: "completed", CompletedAt: new(old.Add(ReportPeriod + 1))},
		{TaskID: "e", State: "completed", CompletedAt: &old, TaskSpec: api.TaskSpec{Target: "other"}},
	}) {
		got += task.TaskID
	}
	if got != "bcde" {
		t.Errorf("got %s", got)
	}
}
