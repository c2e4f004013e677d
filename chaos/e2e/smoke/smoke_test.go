//go:build e2e

package smoke

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

var (
	emulator = flag.String("emulator", "", "qemu-user program, such as qemu-arm")
	foreign  = flag.String("foreign", "", "absolute path of the quorate binary to emulate")
	native   = flag.String("native", "", "absolute path of a quorate binary for this host")
)

// Three emulated nodes form a secure cluster and work through the loss of a leader. That node then returns as a
// native process on the same data, and its audit log must stay equal to those of the emulated nodes.
func TestThreeNodes(t *testing.T) {
	if *emulator == "" {
		t.Skip("needs -emulator") // make test-cross passes qemu-user
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	wrapper := filepath.Join(t.TempDir(), "quorate") // a script needs no binfmt_misc
	must(t, os.WriteFile(wrapper, fmt.Appendf(nil, "#!/bin/sh\nexec %q %q \"$@\"\n", *emulator, *foreign), 0o700))
	c, err := proc.Start(ctx, proc.Config{Binary: wrapper, Shards: 2, Secure: true, ReadyWait: 5 * time.Minute, Args: []string{"--election-timeout", "5s"}})
	must(t, err)
	defer c.Close()
	cfg, err := c.Client(ctx, "smoke", api.RoleAdmin)
	must(t, err)
	q, err := client.New(cfg)
	must(t, err)
	defer q.Close()
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	worker.Go(func() { // a worker that fails leaves the tasks unfinished
		_ = q.Work(ctx, api.Manifest{AgentID: "smoke", Capabilities: []api.Capability{{Action: "echo", Target: "input"}}},
			func(_ context.Context, task *client.Task) (any, error) { return task.Input, nil })
	})
	runTasks(ctx, t, q)
	leaders, err := c.Leaders(ctx)
	must(t, err)
	lost := c.Node(leaders[1])
	lost.Kill()
	runTasks(ctx, t, q)
	lost.Binary = *native
	must(t, lost.Restart(ctx))
	runTasks(ctx, t, q)

	view, err := lost.View(ctx)
	must(t, err)
	verify := exec.CommandContext(ctx, wrapper, "ledger", "verify", "--all", "--api", lost.URL())
	verify.Env = append(os.Environ(), "QUORATE_TOKEN="+cfg.Token, "QUORATE_TLS_CA="+view.Authority)
	out, err := verify.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}

func runTasks(ctx context.Context, t *testing.T, q *client.Client) {
	t.Helper()
	specs := make([]api.TaskSpec, 20)
	for i := range specs {
		specs[i] = api.TaskSpec{Action: "echo", Target: "input", Input: json.RawMessage(fmt.Sprintf(`"%0*d"`, i*1000+1, i))}
	}
	verdicts, err := q.SubmitBatch(ctx, specs)
	must(t, err)
	for i, v := range verdicts {
		if v.Error != nil {
			t.Fatal(v.Error)
		}
		if task, err := q.Wait(ctx, v.TaskID); err != nil || task.State != "completed" || string(task.Result) != string(specs[i].Input) {
			t.Fatalf("task %s is %s with the result %.40s: %v", v.TaskID, task.State, task.Result, err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
