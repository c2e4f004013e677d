package crew

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/node/api"
)

// Cost is the model usage of one agent for one task.
type Cost struct {
	Agent  string  `json:"agent_id"`
	Task   string  `json:"task,omitempty"` // action:target; empty for calls outside a task
	Calls  uint64  `json:"calls"`
	Tokens uint64  `json:"tokens"`
	Money  float64 `json:"money"`
}

// awaitCosts waits until the cluster has recorded every call that the mock service handled.
func (r *run) awaitCosts(ctx context.Context) (list api.CostList, err error) {
	err = driver.Until(ctx, "all calls are recorded", func(context.Context) (bool, error) {
		list, err = r.admin.Costs(ctx, api.CostFilter{})
		return list.Total.Calls == r.models.served.Load(), err
	})
	return list, err
}

// costs adds the usage per agent and task to the report.
func (r *run) costs(ctx context.Context) error {
	list, err := r.awaitCosts(ctx)
	for i := 0; err == nil && i < len(list.Costs); i++ {
		x := &list.Costs[i]
		c := Cost{x.AgentID, "", x.Calls, x.TokensIn + x.TokensOut, x.Money}
		if x.TaskID != "" {
			var t api.Task
			t, err = r.admin.Task(ctx, x.TaskID, 0)
			c.Task = t.Action + ":" + t.Target
		}
		r.rep.Costs = append(r.rep.Costs, c)
	}
	return err
}

// checkKeyLeaks checks that the service's API key has not leaked into any file, log, audit record, task,
// checkpoint or response.
func (r *run) checkKeyLeaks(ctx context.Context, p *workspace) error {
	key, sawCredentials, found := []byte(r.models.key), false, []string(nil)
	scan := func(where string, b []byte) {
		r.rep.Searched++
		if bytes.Contains(b, key) {
			found = append(found, where)
		}
		sawCredentials = sawCredentials || bytes.Contains(b, []byte(r.models.url)) // the URL is stored next to the encrypted key
	}
	err := filepath.WalkDir(r.cluster.Dir(), func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) || err == nil && !d.Type().IsRegular() {
			return nil // a node may have just replaced the file
		}
		if err != nil {
			return err
		}
		b, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		scan(path, b)
		return err
	})
	if err != nil {
		return fmt.Errorf("crew: %w", err)
	}
	if !sawCredentials {
		return errors.New("crew: the credentials were not found in any file, so the search for the key proves nothing")
	}
	for _, a := range p.crew {
		if scan("what "+a.title+" received", a.responses); !bytes.Contains(a.responses, []byte("***")) {
			return fmt.Errorf("crew: the echoed API key was not redacted for %s: %s", a.title, a.responses)
		}
	}
	records, err := r.nodes[0].Export(ctx)
	if err != nil {
		return err
	}
	tasks, err := r.nodes[0].Tasks(ctx)
	if err != nil {
		return err
	}
	for i := range tasks { // fetch each task with its checkpoint
		if tasks[i], err = r.admin.Task(ctx, tasks[i].TaskID, 0); err != nil {
			return err
		}
	}
	credentials, err := r.admin.Credentials(ctx)
	if err != nil {
		return err
	}
	for where, v := range map[string]any{"the audit ledger": records, "tasks": tasks, "the list of credentials": credentials} {
		b, err := json.Marshal(v)
		if err != nil {
			return err
		}
		scan(where, b)
	}
	if len(found) > 0 {
		return fmt.Errorf("crew: the service's API key leaked into %q", found)
	}
	return nil
}
