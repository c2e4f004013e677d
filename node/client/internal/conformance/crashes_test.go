//go:build e2e && !race

package conformance_test

import (
	"encoding/json"
	"time"

	"github.com/quorate/quorate/node/api"
)

func init() {
	scenarios["poison task"] = poisonTask
	scenarios["deadlines"] = deadlines
}

func (f *fixture) submitItem(item string, deadline *time.Time) string {
	f.Helper()
	input, err := json.Marshal(map[string]string{"item": item})
	must(f.T, err)
	v, err := f.cluster.admin.Submit(f.Context(), api.TaskSpec{Action: "job", Target: f.target, Input: input, Deadline: deadline})
	must(f.T, err)
	return v.TaskID
}

// poisonTask kills the worker whenever it has started one task. Another task runs beside it for the first two crashes.
func poisonTask(f *fixture) {
	poison, healthy := f.submitItem("poison", nil), f.submitItem("healthy", nil)
	crash := func(c *call) {
		must(f.T, c.process.cmd.Process.Kill())
		<-c.process.exited
		f.startWorker(f.direct())
	}
	f.startWorker(f.direct())
	for range 2 {
		f.next("task")
		crash(f.next("task"))
	}
	for crashes, done := 2, false; crashes < 4 || !done; {
		c := f.next("task")
		if c.ID == poison {
			crash(c)
			crashes++
			continue
		}
		c.send("return", "done")
		eventually(f.T, "the healthy task to complete", func() bool { return f.task(healthy).State == "completed" })
		done = true
	}
	eventually(f.T, "the poison task to fail", func() bool { return f.task(poison).State == "failed" })
	f.contains("error", f.task(poison).LastError, "ran alone")
}

func deadlines(f *fixture) {
	deadline := time.Now().Add(2 * time.Second)
	late := f.submitItem("late", &deadline)
	eventually(f.T, "the deadline", func() bool { return time.Now().After(deadline) })
	next := f.submitItem("next", nil)
	f.startWorker(f.direct())
	c := f.next("task")
	f.equal("first task", c.ID, next)
	eventually(f.T, "the late task to time out", func() bool { return f.task(late).State == "timed_out" })
	f.equal("attempts of the late task", f.task(late).Attempts, 0)

	_, err := f.cluster.admin.Cancel(f.Context(), next, "")
	must(f.T, err)
	f.equal("holder of the cancelled task", f.task(next).AgentID, c.Agent)
	f.equal("attempts of the cancelled task", f.task(next).Attempts, 1)
}
