//go:build e2e

package e2etest_test

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// stored is a release's own description of the data that it wrote.
type stored struct {
	Tasks     []api.Task          `json:"tasks"`
	Submitted []api.TaskSpec      `json:"submitted"`
	Actions   []api.ActionRequest `json:"actions"` // completed actions
}

// The data of three killed nodes of release 5c1d095 opens intact. It has tasks in each state,
// idempotency keys, a bound rule pack, a partial approval, archived records, and log entries after
// the last state checkpoint.
func TestReleasedDataOpens(t *testing.T) {
	t.Parallel()
	c := &realtime.Cluster{T: t, Dir: t.TempDir()}
	t.Cleanup(c.Close)
	unpack(t, "../../../testdata/released/5c1d095.tar.zst", c.Dir)
	var was stored
	b, err := os.ReadFile(filepath.Join(c.Dir, "expected.json"))
	if err == nil {
		err = json.Unmarshal(b, &was)
	}
	if err != nil || len(was.Tasks) != 49 {
		t.Fatalf("%d tasks, %v", len(was.Tasks), err)
	}
	released := func(cfg *node.Config) { cfg.Cluster, cfg.AutoApprove = "released", []string{"deploy:auto"} }
	c.Open(3, released)
	checkStoredTasks(c, &was)
	if err := realtime.CoreOf(c.Nodes[0]).Upgraded(t.Context(), "a test"); err != nil {
		t.Fatal(err)
	}
	c.Close()
	c.Open(3, released) // now in the newest format
	checkStoredTasks(c, &was)
	checkTasksAreUsable(c, &was)
	c.EqualLedgers()
}

func unpack(t *testing.T, archive, dir string) {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := zstd.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o700)
		} else {
			var b []byte
			if b, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, b, 0o600)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// checkStoredTasks checks that every task is unchanged, by ID and by idempotency key.
func checkStoredTasks(c *realtime.Cluster, was *stored) {
	t := c.T
	t.Helper()
	moved := map[string]string{"assigned": "ready"} // its agent is gone
	for i := range was.Tasks {
		old := &was.Tasks[i]
		x := c.Task(c.Nodes[i%3], old.TaskID)
		if x.State != old.State && x.State != moved[old.State] && !(old.IdempotencyKey == "delayed" && x.State == "ready") {
			t.Errorf("%s (%s) is %s, was %s", x.TaskID, x.IdempotencyKey, x.State, old.State)
		}
		if x.IdempotencyKey != old.IdempotencyKey || string(x.Input) != string(old.Input) || string(x.Result) != string(old.Result) || x.Description != old.Description ||
			x.LastError != old.LastError || x.Epoch < old.Epoch && old.State != "assigned" || !x.CreatedAt.Equal(old.CreatedAt) || len(x.ApprovedBy) != len(old.ApprovedBy) {
			t.Errorf("%s (%s) is\n%+v, was\n%+v", x.TaskID, x.IdempotencyKey, x, old)
		}
	}
	again, err := c.Nodes[1].Submit(t.Context(), was.Submitted, "test")
	if err != nil {
		t.Fatal(err)
	}
	ids := map[string]string{}
	for _, x := range was.Tasks {
		ids[x.IdempotencyKey] = x.TaskID
	}
	for i, v := range again {
		if key := was.Submitted[i].IdempotencyKey; v.Error != nil || !v.Replayed || v.TaskID != ids[key] {
			t.Errorf("submitted again with key %s: %+v, was %s", key, v, ids[key])
		}
	}
	for _, a := range was.Actions {
		if v := c.Declare(c.Nodes[2], a); v.Decision != api.DecisionDone || v.TaskID != ids[a.IdempotencyKey] {
			t.Errorf("performed action %s again: %+v", a.IdempotencyKey, v)
		}
	}
	if v, err := c.Nodes[0].VerifyLedger(t.Context()); err != nil || !v.OK {
		t.Errorf("%+v, %v", v, err)
	}
	if p, err := c.Nodes[0].Archived(t.Context()); err != nil || len(p.Archived) != 3 {
		t.Errorf("archived %+v, %v", p, err)
	}
}

// checkTasksAreUsable checks that stored tasks can be approved, resolved and retried.
func checkTasksAreUsable(c *realtime.Cluster, was *stored) {
	t := c.T
	t.Helper()
	for _, x := range was.Tasks {
		var err error
		switch x.IdempotencyKey {
		case "half-approved":
			_, err = c.Nodes[0].Approve(t.Context(), x.TaskID, api.Judgement{By: "bob"})
			c.AwaitState(x.TaskID, "ready")
		case "unknown":
			_, err = c.Nodes[1].Resolve(t.Context(), x.TaskID, api.Resolution{As: "completed", Evidence: "it is there", By: "ann"})
			c.AwaitState(x.TaskID, "completed")
		case "failed":
			_, err = c.Nodes[2].Retry(t.Context(), x.TaskID, "ann")
			c.AwaitState(x.TaskID, "ready")
		}
		if err != nil {
			t.Errorf("%s: %v", x.IdempotencyKey, err)
		}
	}
	vs, err := c.Nodes[0].Submit(t.Context(), []api.TaskSpec{{FleetID: "eu", Action: "export", Target: "people", Input: []byte(`{}`), Compliance: []byte(`{"data_classification":"personal"}`)}}, "test")
	if err != nil || vs[0].Error == nil || vs[0].Error.Code != "rule_violated" {
		t.Errorf("the bound rule pack was ignored: %v %+v", err, vs)
	}
}
