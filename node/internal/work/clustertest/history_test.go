//go:build integration

package clustertest_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/cluster/lineage"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// skewedBackup is a backup source whose shards were copied at different times.
type skewedBackup struct {
	*client.Client
	t      *testing.T
	shards map[uint32][]byte
}

func (b skewedBackup) copy(shards ...uint32) {
	for _, shard := range shards {
		r := must(b.Client.Backup(b.t.Context(), shard))(b.t)
		b.shards[shard] = must(io.ReadAll(r))(b.t)
		r.Close()
	}
}

func (b skewedBackup) Backup(_ context.Context, shard uint32) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(b.shards[shard])), nil
}

func (b skewedBackup) write() string {
	path, _, err := backup.Write(b.t.Context(), b, b.t.TempDir(), time.Now())
	return must(path, err)(b.t)
}

func approvePayments(c *node.Config) { c.AutoApprove = []string{"pay:*"} }

// startBank starts a worker that performs and verifies payments, which their inputs identify.
func startBank(c *nodetest.Cluster, paid *sync.Map) (stop func() error) {
	return c.StartWorker(c.Client(client.Config{}), client.WorkConfig{Manifest: nodetest.Manifest("bank", 16, "pay:bank", "find:bank"),
		Handler: func(_ context.Context, task *client.Task) (any, error) {
			if task.Action == "find" {
				_, happened := paid.Load(string(task.Input))
				return happened, nil
			}
			if _, again := paid.LoadOrStore(string(task.Input), true); again {
				c.T().Errorf("payment %s is made twice", task.Input)
			}
			return nil, nil
		}})
}

func paymentOf(name string) api.StepRequest {
	step := payment("pay", "pay-"+name)
	step.Task.Input, step.Task.LeaseSeconds = fmt.Appendf(nil, "%q", name), 5
	step.Task.Verify = fmt.Appendf(nil, `{"action":"find","target":"bank","input":%q}`, name)
	return step
}

// runJob runs the next job until it completes or waits for its payment.
func runJob(c *nodetest.Cluster) (completed bool) {
	h := take(c, "a", "run:job")
	step := h.save(paymentOf(string(h.Input)))[0]
	if step.State == api.StepOpen {
		h.suspend(1, "pay")
		return false
	}
	expect(c.T(), "the payment", step.State, api.StepDone)
	h.complete("1")
	return true
}

func TestHistoryOfFourShardsCutAtDifferentTimes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true, Config: approvePayments}, func(t *testing.T, c *nodetest.Cluster) {
		const jobs = 24
		finishJobs := func() {
			for done := 0; done < jobs; {
				if runJob(c) {
					done++
				}
			}
		}
		for i := range jobs {
			c.Submit(api.TaskSpec{Action: "run", Target: "job", IdempotencyKey: fmt.Sprint("job", i), Input: fmt.Append(nil, i)})
		}
		b, paid := skewedBackup{c.Admin, t, map[uint32][]byte{}}, new(sync.Map)
		b.copy(2) // before any payment exists
		for range jobs {
			runJob(c)
		}
		b.copy(0, 1, 4) // while the jobs wait
		stop := startBank(c, paid)
		for i := range jobs {
			c.Eventually("the payment", func() error {
				if _, ok := paid.Load(fmt.Sprintf(`"%d"`, i)); !ok {
					return io.EOF
				}
				return nil
			})
		}
		_ = stop()
		b.copy(3) // after the payments
		finishJobs()

		path := b.write()
		found := must(backup.Inspect(bytes.NewReader(must(os.ReadFile(path))(t)), path))(t).InDoubt
		if listed := c.Restore(node.RestoreConfig{Backup: path}).InDoubt; !reflect.DeepEqual(listed, found) {
			t.Errorf("restore lists %+v, but verify lists %+v", listed, found)
		}
		for _, reason := range []string{ledger.DoubtOpenEffect, ledger.DoubtLostChild} {
			expect(t, reason, slices.ContainsFunc(found.Tasks, func(d backup.Doubt) bool { return d.Reason == reason }), true)
		}
		expect(t, "the stopped agent", must(c.Admin.Agent(t.Context(), "a"))(t).State, api.AgentUnresponsive)
		startBank(c, paid)
		finishJobs()
		c.VerifyLedgers()

		report := must(c.Admin.ComplianceReport(t.Context(), api.ReportRequest{Format: "json"}))(t)
		defer report.Close()
		expect(t, "the number of lost periods", strings.Count(string(must(io.ReadAll(report))(t)), "UTC may be lost"), 1)
	})
}

func TestHistoryOfASurvivorLacksARetry(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Config: approvePayments}, func(t *testing.T, c *nodetest.Cluster) {
		id, paid := c.Submit(*paymentOf("rent").Task), new(sync.Map)
		must(c.Admin.Cancel(t.Context(), id, ""))(t)
		c.VerifyLedgers()
		survivor := c.Follower(c.ShardOf(id))
		survivor.Kill()
		c.Leader(0)
		startBank(c, paid)
		must(c.Admin.Retry(t.Context(), id))(t)
		c.AwaitState(id, "completed")
		doubts := c.Restore(node.RestoreConfig{Survivor: survivor.Export()}).InDoubt
		if len(doubts.Tasks) != 1 || doubts.Tasks[0].Reason != ledger.DoubtEndedEffect || doubts.Error != "" {
			t.Errorf("in doubt: %+v", doubts)
		}
		must(c.Admin.Retry(t.Context(), id))(t)
		expect(t, "verified", c.AwaitState(id, "completed").VerifyTaskID != "", true)
	})
}

// submitEvents returns the IDs of the submit events that a new webhook receives.
func submitEvents(c *nodetest.Cluster) <-chan string {
	ids := make(chan string, 100)
	url, _ := c.Mock(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { ids <- r.Header.Get("Webhook-Id") }))
	must(c.Admin.PutWebhook(c.T().Context(), api.NewWebhook{Name: "all", URL: url, Events: []string{"submit"}}))(c.T())
	return ids
}

func TestHistoryEndsBeforeAWebhookCursor(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ids, b := submitEvents(c), skewedBackup{c.Admin, t, map[uint32][]byte{}}
		b.copy(1)
		for range 20 {
			c.Submit(job)
			<-ids
		}
		c.Advance(time.Second) // the interval at which the cursor is saved
		b.copy(0)
		c.Restore(node.RestoreConfig{Backup: b.write()})
		c.Submit(job)
		select {
		case <-ids:
		case <-time.After(time.Minute):
			t.Error("the new event is not delivered")
		}
	})
}

func TestHistorySalvageRaisesTermsAndIDs(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n, ids := c.Nodes[0], submitEvents(c)
		c.Register("a", "run:job")
		for shard := range uint32(2) {
			s := lineage.Salvage{ClusterID: n.Router().ID.ClusterID, Shard: shard, Shards: 2, LastTerm: 0xabc}
			a := n.Router().Do(t.Context(), shard, []ledger.Command{must(ledger.DecodeCommand(s.Commands()[0]))(t)})[0]
			expect(t, "the outcome", must(a.Outcome.Code, a.Err)(t), ledger.OK)
		}
		c.RestartAll()
		c.Submit(job)
		expect(t, "the event ID has the term", strings.Contains(<-ids, "-abc-"), true)
		c.Lease("a")
		leader := must(n.StandForLeader(t.Context(), api.Candidacy{AgentID: "a"}, 10*time.Second))(t)
		expect(t, "the term has risen", leader.Term > 0xabc<<ledger.EpochTermShift, true)
	})
}
