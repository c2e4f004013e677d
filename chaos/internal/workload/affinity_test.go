package workload

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
)

func TestLaneCountersSurviveRestarts(t *testing.T) {
	var c laneCounters
	for _, s := range []struct {
		node          string
		asked, steals int64
	}{{"a", 1, 5}, {"b", 1, 2}, {"a", 3, 7}, {"a", 2, 6}, {"a", 4, 1}} { // the fourth is overtaken; the fifth follows a restart
		c.add(s.node, time.Unix(s.asked, 0), strings.NewReader(fmt.Sprintf("# HELP %s x\n%[1]s %d\n%s 3\n", metricSteals, s.steals, metricHits)))
	}
	if hits, steals := c.totals(); hits != 6 || steals != 10 {
		t.Errorf("%d hits and %d steals, want 6 and 10", hits, steals)
	}
}

func TestCheckTaskFindsDamagedPayloads(t *testing.T) {
	for _, key := range []string{"chat.text.1", "chat.random.2"} {
		a := &Affinity{w: &Workload{log: oracle.NewLog()}, large: map[string]string{"t1": key}}
		task := api.Task{TaskID: "t1", State: "completed", TaskSpec: api.TaskSpec{Input: payload(key, partInput)}, Result: payload(key, partResult)}
		if !a.CheckTask("n1", &task) || len(a.w.log.Reported) != 0 || len(task.Input) < largeBytes {
			t.Fatalf("%s with %d bytes: %v", key, len(task.Input), a.w.log.Reported)
		}
		task.Input[largeBytes/2]++
		task.Result = task.Result[:largeBytes]
		if a.CheckTask("n1", &task); len(a.w.log.Reported) != 2 {
			t.Errorf("%s: %v", key, a.w.log.Reported)
		}
	}
}
