//go:build e2e

package chaos

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
)

// Neither handler catches the error of a call that timed out at the target.
const (
	pythonWorker = `
import json, sys, urllib.request
sys.path.insert(0, "../node/client/python")
from quorate_worker import Worker

url, token, target = sys.argv[1:]

def handle(task):
    call = {"key": task["idempotency_key"], "agent_id": "python", "task_id": task["task_id"], "epoch": str(task["epoch"])}
    return json.load(urllib.request.urlopen(target, json.dumps(call).encode()))

Worker([url], "python", ["job:python"], handle, token=token).run()
`
	typescriptWorker = `
const [library, url, token, target] = process.argv.slice(1);
const { Worker } = await import(library);
await new Worker({
  urls: [url], token, agentId: "typescript", capabilities: ["job:typescript"], concurrency: 8,
  handler: async (task) => {
    const call = { key: task.idempotencyKey, agent_id: "typescript", task_id: task.id, epoch: String(task.epoch) };
    const response = await fetch(target, { method: "POST", body: JSON.stringify(call), signal: task.signal });
    if (!response.ok) throw new Error(await response.text());
    return response.json();
  },
}).run();
`
)

// sdkWorkers returns the Python and TypeScript workers that can run here. They
// cannot pin the cluster's CA, so they connect through `quorate local`.
func sdkWorkers(t *testing.T) (externalWorkers, []string) {
	commands := map[string][]string{}
	t.Run("python", func(t *testing.T) {
		if _, err := exec.LookPath("python3"); err != nil {
			t.Skip(err) // Python is optional
		}
		commands["python"] = []string{"python3", "-B", "-c", pythonWorker}
	})
	dir := t.TempDir()
	t.Run("typescript", func(t *testing.T) {
		commands["typescript"] = []string{"node", "--input-type=module", "-e", typescriptWorker, compileTypeScript(t, dir)}
	})
	return func(p *processes) map[string]func(token, target string) error {
		workers := map[string]func(token, target string) error{}
		for pool, command := range commands {
			workers[pool] = func(token, target string) error {
				addrs, err := proc.Addrs(1)
				if err == nil {
					err = p.spawn("local-"+pool, token, "local", "--listen", addrs[0], "--patience", "0")
				}
				if err != nil {
					return err
				}
				var out bytes.Buffer
				cmd := exec.CommandContext(t.Context(), command[0], append(command[1:], "http://"+addrs[0], token, target)...)
				cmd.Env, cmd.Stderr = []string{"PATH=" + os.Getenv("PATH")}, &out
				t.Cleanup(func() {
					if err := cmd.Wait(); t.Failed() {
						t.Logf("%s worker: %v\n%s", pool, err, &out)
					}
				})
				return cmd.Start()
			}
		}
		return workers
	}, slices.Collect(maps.Keys(commands))
}

// compileTypeScript builds into dir, because other packages' tests rebuild dist.
func compileTypeScript(t *testing.T, dir string) (library string) {
	source, err := filepath.Abs("../node/client/typescript")
	if err != nil {
		t.Fatal(err)
	}
	tsc := filepath.Join(source, "node_modules", ".bin", "tsc")
	for _, program := range []string{"node", tsc} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs Node.js, and npm ci in %s: %v", source, err) // both are optional
		}
	}
	for _, name := range []string{"node_modules", "package.json"} {
		if err := os.Symlink(filepath.Join(source, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.Command(tsc, "-p", source, "--outDir", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return filepath.Join(dir, "worker.js")
}
