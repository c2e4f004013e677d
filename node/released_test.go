package node

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/quorate/quorate/node/api"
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
	c := &testCluster{t: t, dir: t.TempDir()}
	t.Cleanup(c.close)
	unpack(t, "testdata/released/5c1d095.tar.zst", c.dir)
	var was stored
	b, err := os.ReadFile(filepath.Join(c.dir, "expected.json"))
	if err == nil {
		err = json.Unmarshal(b, &was)
	}
	if err != nil || len(was.Tasks) != 49 {
		t.Fatalf("%d tasks, %v", len(was.Tasks), err)
	}
	released := func(cfg *Config) { cfg.Cluster, cfg.AutoApprove = "released", []string{"deploy:auto"} }
	c.open(3, released)
	c.checkStoredTasks(&was)
	if err := c.nodes[0].core.Load().Upgraded(t.Context(), "a test"); err != nil {
		t.Fatal(err)
	}
	c.close()
	c.open(3, released) // now in the newest format
	c.checkStoredTasks(&was)
	c.checkTasksAreUsable(&was)
	c.equalLedgers()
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
func (c *testCluster) checkStoredTasks(was *stored) {
	t := c.t
	t.Helper()
	moved := map[string]string{"assigned": "ready"} // its agent is gone
	for i := range was.Tasks {
		old := &was.Tasks[i]
		x := c.task(c.nodes[i%3], old.TaskID)
		if x.State != old.State && x.State != moved[old.State] && !(old.IdempotencyKey == "delayed" && x.State == "ready") {
			t.Errorf("%s (%s) is %s, was %s", x.TaskID, x.IdempotencyKey, x.State, old.State)
		}
		if x.IdempotencyKey != old.IdempotencyKey || string(x.Input) != string(old.Input) || string(x.Result) != string(old.Result) || x.Description != old.Description ||
			x.LastError != old.LastError || x.Epoch < old.Epoch && old.State != "assigned" || !x.CreatedAt.Equal(old.CreatedAt) || len(x.ApprovedBy) != len(old.ApprovedBy) {
			t.Errorf("%s (%s) is\n%+v, was\n%+v", x.TaskID, x.IdempotencyKey, x, old)
		}
	}
	again, err := c.nodes[1].Submit(t.Context(), was.Submitted, "test")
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
		if v := c.declare(c.nodes[2], a); v.Decision != api.DecisionDone || v.TaskID != ids[a.IdempotencyKey] {
			t.Errorf("performed action %s again: %+v", a.IdempotencyKey, v)
		}
	}
	if v, err := c.nodes[0].VerifyLedger(t.Context()); err != nil || !v.OK {
		t.Errorf("%+v, %v", v, err)
	}
	if p, err := c.nodes[0].Archived(t.Context()); err != nil || len(p.Archived) != 3 {
		t.Errorf("archived %+v, %v", p, err)
	}
}

// checkTasksAreUsable checks that stored tasks can be approved, resolved and retried.
func (c *testCluster) checkTasksAreUsable(was *stored) {
	t := c.t
	t.Helper()
	for _, x := range was.Tasks {
		var err error
		switch x.IdempotencyKey {
		case "half-approved":
			_, err = c.nodes[0].Approve(t.Context(), x.TaskID, api.Judgement{By: "bob"})
			c.awaitState(x.TaskID, "ready")
		case "unknown":
			_, err = c.nodes[1].Resolve(t.Context(), x.TaskID, api.Resolution{As: "completed", Evidence: "it is there", By: "ann"})
			c.awaitState(x.TaskID, "completed")
		case "failed":
			_, err = c.nodes[2].Retry(t.Context(), x.TaskID, "ann")
			c.awaitState(x.TaskID, "ready")
		}
		if err != nil {
			t.Errorf("%s: %v", x.IdempotencyKey, err)
		}
	}
	vs, err := c.nodes[0].Submit(t.Context(), []api.TaskSpec{{FleetID: "eu", Action: "export", Target: "people", Input: []byte(`{}`), Compliance: []byte(`{"data_classification":"personal"}`)}}, "test")
	if err != nil || vs[0].Error == nil || vs[0].Error.Code != "rule_violated" {
		t.Errorf("the bound rule pack was ignored: %v %+v", err, vs)
	}
}
