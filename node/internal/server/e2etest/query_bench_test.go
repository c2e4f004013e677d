//go:build e2e

package e2etest_test

import (
	"flag"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

var queryTasksFlag = flag.Int("query-tasks", 30_000, "N of BenchmarkQuery, which compares N with 10 N tasks")

// BenchmarkQuery prints the median and longest time of reads over HTTP among N and 10 N tasks. Half of the tasks have completed
// and half wait. Each has its own key and session.
//
//	go test -tags e2e ./node/internal/server/e2etest -run xxx -bench Query -benchtime 1x -query-tasks 300000
func BenchmarkQuery(b *testing.B) {
	q := queryBench{b, realtime.BenchNodes(b, 1)[0], 0}
	for _, agent := range []string{"common", "rare"} {
		_, err := q.node.Register(b.Context(), api.Manifest{AgentID: agent, MaxTasks: api.MaxBatch, Capabilities: []api.Capability{{Action: agent, Target: "go"}}})
		q.check(err)
	}
	q.fill(*queryTasksFlag / 2)
	reads := q.plantRareTasks()
	q.fill(*queryTasksFlag)
	few := q.measure(reads)
	q.fill(10 * *queryTasksFlag)
	many := q.measure(reads)
	for _, name := range slices.Sorted(maps.Keys(reads)) { // printed, because a benchmark's log has only ten lines
		before, after := few[name][queryRounds/2], many[name][queryRounds/2]
		fmt.Printf("%-20s %7.2f ms %7.2f ms %4.1f×; longest %6.1f ms %6.1f ms\n", name, before, after, after/before, slices.Max(few[name]), slices.Max(many[name]))
	}
}

type queryBench struct {
	*testing.B
	node  *node.Node
	tasks int
}

func (q *queryBench) check(err error) {
	if err != nil {
		q.Fatal(err)
	}
}

func (q *queryBench) submit(count int, spec api.TaskSpec) (lastID string) {
	specs := make([]api.TaskSpec, count)
	for i := range specs {
		q.tasks++
		specs[i] = spec
		specs[i].Target, specs[i].IdempotencyKey, specs[i].SessionID = "go", fmt.Sprint("key-", q.tasks), fmt.Sprint("session-", q.tasks)
	}
	verdicts, err := q.node.Submit(q.Context(), specs, "bench")
	q.check(err)
	for _, v := range verdicts {
		if v.Error != nil {
			q.Fatal(v.Error)
		}
	}
	return verdicts[count-1].TaskID
}

func (q *queryBench) settle(agent string, count int, s api.Settlement) {
	for count > 0 {
		leases, err := q.node.Lease(q.Context(), api.LeaseRequest{AgentID: agent, Max: count, WaitSeconds: 30})
		q.check(err)
		var list []api.Settlement
		for _, l := range leases.Tasks {
			s.TaskID, s.Epoch = l.TaskID, l.Epoch
			list = append(list, s)
		}
		_, err = q.node.Settle(q.Context(), agent, list)
		q.check(err)
		count -= len(list)
	}
}

func (q *queryBench) fill(tasks int) {
	for q.tasks < tasks {
		q.submit(1000, api.TaskSpec{Action: "waiting"})
		q.submit(1000, api.TaskSpec{Action: "common"})
		q.settle("common", 1000, api.Settlement{Verdict: api.VerdictComplete})
	}
}

// plantRareTasks adds a failed and a retrying task, and returns the paths to measure.
func (q *queryBench) plantRareTasks() map[string]string {
	id := q.submit(1, api.TaskSpec{Action: "rare"})
	q.settle("rare", 1, api.Settlement{Verdict: api.VerdictFail, Error: "declined", NoRetry: true})
	q.submit(1, api.TaskSpec{Action: "rare", ParentTaskID: id, RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 3600, MaxDelaySeconds: 3600}})
	q.settle("rare", 1, api.Settlement{Verdict: api.VerdictFail, Error: "busy"})
	t, err := q.node.Task(q.Context(), id, 0)
	q.check(err)
	from := url.QueryEscape(t.CreatedAt.Format(time.RFC3339Nano))
	to := url.QueryEscape(t.CompletedAt.Add(time.Millisecond).Format(time.RFC3339Nano))
	reads := map[string]string{"history": "/v1/audit?task_id=" + id, "questions": "/v1/questions", "status": "/v1/cluster", "overview": "/ui/",
		"count by cause": "/v1/task-count?dead_letters=true&group_by=cause"}
	for name, filter := range map[string]string{"rare state": "state=failed", "common state": "state=ready", "session": "session_id=" + t.SessionID,
		"rare action": "action=rare", "common action": "action=common", "rare agent": "agent_id=rare", "common agent": "agent_id=common",
		"key": "key=" + t.IdempotencyKey, "short ID": "id=" + id[len(id)-api.ShortIDLength:], "search": "search=" + t.IdempotencyKey,
		"parent": "parent_task_id=" + id, "dead letters": "dead_letters=true", "retrying": "retrying=true",
		"since": "since=" + from, "finished": "finished_since=" + from + "&finished_until=" + to} {
		reads["list "+name] = "/v1/tasks?newest=true&" + filter
		reads["count "+name] = "/v1/task-count?" + filter
	}
	return reads
}

const queryRounds = 7

// measure returns the sorted milliseconds of each read.
func (q *queryBench) measure(reads map[string]string) map[string][]float64 {
	samples := map[string][]float64{}
	for range queryRounds {
		time.Sleep(1100 * time.Millisecond) // lets the console's cache expire
		for name, path := range reads {
			began := time.Now()
			fetch(q.B, "http://"+q.node.APIAddr()+path)
			samples[name] = append(samples[name], time.Since(began).Seconds()*1000)
		}
	}
	for _, list := range samples {
		slices.Sort(list)
	}
	return samples
}
