//go:build integration

package clustertest_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func usedBytes(t *testing.T, n *nodetest.Node) (sum int64) {
	t.Helper()
	if err := (files.FS{FS: n.FS}).Walk(nodetest.DataDir, func(_ string, size int64) { sum += size }); err != nil {
		t.Fatal(err)
	}
	return sum
}

func (h *streamHolder) awaitUsedBytes(n *nodetest.Node, most int64) {
	h.t.Helper()
	h.Eventually("the disk space to be freed", func() error {
		if used := usedBytes(h.t, n); used > most {
			return fmt.Errorf("%d bytes, want at most %d", used, most)
		}
		return nil
	})
}

func (h *streamHolder) setQuota(bytes int64) {
	h.t.Helper()
	h.ExpectCode("", nodetest.Err(h.Admin.PutFleet(h.t.Context(), api.Fleet{FleetID: api.DefaultFleet, Quota: api.FleetQuota{MaxStepBytes: bytes}})))
	h.Advance(time.Second)
}

func (h *streamHolder) stepBytes() int64 {
	h.t.Helper()
	f, err := h.Admin.Fleet(h.t.Context(), api.DefaultFleet)
	if err != nil || f.Usage == nil {
		h.t.Fatalf("%+v, %v", f, err)
	}
	return f.Usage.StepBytes
}

func TestBackupHasStepsAndFiles(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		h, content, text := hold(c), noise(3*part+5), hex.EncodeToString(noise(50_000))
		h.setQuota(1 << 30)
		h.save("draft", text)
		h.put("a.bin", content)
		used, path := h.stepBytes(), c.Backup()
		h.save("later", "lost")
		r := h.follow(c.Admin, "")
		r.expectText("draft", text)
		r.expect("step draft", "step a.bin", "text later lost", "step later")
		r.stop()

		c.Restore(node.RestoreConfig{Backup: path})
		for _, n := range c.Nodes {
			h.expectFile(h.only(n), "a.bin", content)
		}
		if now := h.stepBytes(); now != used || used < int64(len(content)+len(text)) {
			t.Errorf("the fleet used %d bytes, and now %d", used, now)
		}
		r = h.follow(c.Admin, r.last.ID) // an ID from after the backup starts the stream again
		r.expect("reset draft")
		r.expectText("draft", text)
	})
}

// Erase and retention both delete values and files, and return them to the fleet's quota. Erase frees the disk at once.
func TestDeletionFreesStepsAndFiles(t *testing.T) {
	for _, how := range []string{"erase", "retention"} {
		t.Run(how, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 1, Config: func(c *node.Config) { c.DiskBudgetBytes, c.TaskRetention = 16<<20, time.Hour }}, func(t *testing.T, c *nodetest.Cluster) {
				h, n := hold(c), c.Nodes[0]
				h.setQuota(1 << 30)
				h.save("draft", hex.EncodeToString(noise(400_000)))
				h.put("a.bin", noise(12*part))
				h.complete()
				c.RestartAll()
				before := usedBytes(t, n)
				if how == "erase" {
					c.ExpectCode("", nodetest.Err(c.Admin.Erase(t.Context(), h.id, "asked")))
					h.expectNoFile("a.bin", "file_not_found")
					h.awaitUsedBytes(n, before-11*part)
					if page, err := c.Admin.Steps(t.Context(), h.id, 0, 0); err != nil || len(page.Steps) != 2 || page.Steps[0].Value != nil {
						t.Errorf("%+v, %v", page, err)
					}
				} else {
					c.ExpectCode("", nodetest.Err(n.SetRetention(t.Context(), api.Retention{FleetID: api.DefaultFleet, TasksMillis: 60_000, KeysMillis: 60_000})))
					c.Advance(2 * time.Minute)
					h.expectNoFile("a.bin", "task_not_found")
					h.follow(c.Admin, "").expect("closed task_not_found")
				}
				if used := h.stepBytes(); used != 0 {
					t.Errorf("the fleet still uses %d bytes", used)
				}
			})
		})
	}
}

// A full disk rejects files and values, keeps those that it has, and still lets the task finish. Retention frees it.
func TestDiskAdmissionOfStepsAndFiles(t *testing.T) {
	const budget = 16 << 20
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: func(c *node.Config) { c.DiskBudgetBytes, c.TaskRetention = budget, time.Minute }}, func(t *testing.T, c *nodetest.Cluster) {
		h, n := hold(c), c.Nodes[0]
		h.put("first", noise(part))
		fill := func(what string, store func(i int) string) {
			for i, rejected := 0, 0; rejected < 3; i++ {
				if got := store(i); strings.Contains(got, "disk_full") {
					rejected++
				} else if rejected = 0; i > 2*budget/part {
					t.Fatalf("%d %s exceed the budget: %.200s", i, what, got)
				}
				c.Advance(time.Second)
			}
		}
		fill("files", func(i int) string { return h.putChunked(n, fmt.Sprint("f", i), bytes.NewReader(noise(part+i))) })
		fill("values", func(i int) string {
			_, body := c.Post("/v1/tasks/"+h.id+"/steps", fmt.Sprintf(`{"agent_id":"a","epoch":%d,"steps":[{"name":"v%d","value":"%x"}]}`, h.lease.Epoch, i, noise(part+i)))
			return body
		})
		if used := usedBytes(t, n); used > budget*9/8 {
			t.Errorf("%d bytes are used", used)
		}
		h.expectFile(c.Admin, "first", noise(part))
		h.complete()
		c.Advance(5 * time.Minute)
		h.awaitUsedBytes(n, budget*2/3)
	})
}

func TestQuotaOfStepsAndFiles(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		done := hold(c)
		done.setQuota(4 * part)
		done.put("a.bin", noise(2*part))
		done.complete()
		c.RestartAll()

		h, cl := hold(c), c.Client(client.Config{Patience: time.Second})
		put := func(name string, size int) error {
			return nodetest.Err(cl.PutFile(t.Context(), h.id, name, h.upload(), bytes.NewReader(noise(size))))
		}
		value := []byte(`"` + strings.Repeat("x", part) + `"`)
		save := func(name string) error {
			return nodetest.Err(cl.SaveSteps(t.Context(), h.id, api.StepsRequest{AgentID: "a", Epoch: h.lease.Epoch, Steps: []api.StepRequest{{Name: name, Value: value}}}))
		}
		used := h.stepBytes()
		c.ExpectCode("step_too_large", put("huge", 5*part))
		c.ExpectCode("quota_exceeded", put("b.bin", 3*part))
		if got := h.putChunked(c.Nodes[1], "b.bin", io.MultiReader(bytes.NewReader(noise(3*part)))); !strings.Contains(got, "quota_exceeded") || h.stepBytes() != used {
			t.Errorf("an upload of unknown size: %s; the usage went from %d to %d", got, used, h.stepBytes())
		}
		c.ExpectCode("", save("first"))
		c.ExpectCode("quota_exceeded", save("second"))
		c.ExpectCode("", save("first")) // a repeated request needs no room
		c.ExpectCode("quota_exceeded", nodetest.Err(cl.Signal(t.Context(), h.id, api.SignalRequest{Name: "s", Value: value})))
		c.Submit(api.TaskSpec{Action: "other", Target: "it"})

		c.ExpectCode("", nodetest.Err(c.Admin.Erase(t.Context(), done.id, "old")))
		c.Advance(2 * time.Second)
		c.ExpectCode("", errors.Join(save("second"), put("b.bin", part)))
	})
}
