//go:build e2e && !race

package conformance_test

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// ifRevised evaluates its operations if the run's revision is at least 1. Its outcome is that revision.
func ifRevised(code ...op) op { return op{Do: "revised", Of: code} }

// A deployment is the one worker of a scenario.
type deployment struct {
	*fixture
	worker *process
}

// replace stops the worker, and starts one whose flows declare a revision.
func (d *deployment) replace(revision int) {
	must(d.T, d.worker.cmd.Process.Signal(syscall.SIGTERM))
	d.worker.awaitExit(0)
	d.worker = d.startWorker(append(d.direct(), fmt.Sprint("REVISION=", revision)))
}

// cli runs a command, and returns its output with single spaces between the words.
func (f *fixture) cli(args ...string) string {
	f.Helper()
	cmd := exec.Command(*binary, args...)
	cmd.Env = append(f.direct(), "HOME="+f.TempDir())
	out, err := cmd.CombinedOutput()
	if err != nil {
		f.Fatalf("quorate %q: %v\n%s", args, err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

// revisions deploys a wait for "kyc" before a charge, rolls that deploy back, and then deploys revision 2.
func revisions(f *fixture) {
	d := deployment{f, f.startBoth(f.direct())}
	order := []op{ifRevised(signal("kyc")), step("charge"), signal("go"), step("ship")}
	begin := func() flow {
		w := f.flow(order...)
		f.pass("charge")
		w.suspended("go#1")
		return w
	}
	old, retried := begin(), begin()
	old.has("charge:value:done go#1:signal:open")
	round := []op{signal("next"), {Do: "continue", Item: "loop"}}
	f.programs.set("loop", round)
	loop := f.flow(round...)
	loop.suspended("next#1")

	d.replace(1)
	fresh := f.flow(order...)
	fresh.suspended("kyc#1")
	fresh.has("kyc#1:signal:open")
	f.contains("task get", f.cli("task", "get", fresh.id), "revision 1")
	f.equal("task list", f.cli("task", "list", "--capability", "flow:"+f.target, "--by-revision"),
		fmt.Sprintf("CAPABILITY REVISION OPEN RETRYABLE flow:%s 0 3 0 flow:%[1]s 1 1 0", f.target))
	old.send("signal", "go", 1)
	f.pass("ship")
	old.completes(`[0,"charge",1,"ship"]`)
	f.cli("task", "retry", retried.id, "--from-step", "charge")
	f.pass("charge")
	retried.send("signal", "go", 1)
	f.pass("ship")
	retried.completes(`[0,"charge",1,"ship"]`)
	f.flow(op{Do: "all", Of: []op{ifRevised(sleep("a", 0.01)), ifRevised(sleep("b", 0.05)), ifRevised()}}).completes(`[[1,1,1]]`)
	continuesUnder(loop, 1)

	d.replace(0)
	fresh.send("signal", "kyc", true)
	fresh.waitsForOtherCode("the run has revision 1, but this handler declares 0")

	d.replace(2)
	f.cli("task", "retry", fresh.id) // ends the delay between two offers of the task
	f.pass("charge")
	fresh.send("signal", "go", 1)
	f.pass("ship")
	f.equal("attempts", fresh.completes(`[1,"charge",1,"ship"]`).Attempts, 1)
	continuesUnder(loop, 2)
	earlySignal(f, 2)
}

// continuesUnder lets a task continue, and checks that only its next run has the deployed revision.
func continuesUnder(loop flow, revision int) {
	loop.Helper()
	loop.equal("revision before the continuation", loop.task(loop.id).Revision, revision-1)
	loop.send("signal", "next", revision)
	eventually(loop.T, "the next run to wait", func() bool {
		task := loop.task(loop.id)
		return task.Continuations == revision && task.Suspended
	})
	loop.equal("revision after the continuation", loop.task(loop.id).Revision, revision)
}

// earlySignal checks that a signal before a task's first lease does not make its run old.
func earlySignal(f *fixture, revision int) {
	gate := f.begin(job)
	w := flow{fixture: f, item: "early"}
	w.deploy(ifRevised(signal("kyc")))
	v, err := f.cluster.admin.Submit(f.Context(), api.TaskSpec{Action: "flow", Target: f.target, Input: json.RawMessage(`{"item":"early"}`), After: []string{gate.ID}})
	must(f.T, err)
	w.id = v.TaskID
	w.send("signal", "kyc", true)
	f.finish(gate, 1)
	w.completes(fmt.Sprintf("[%d]", revision))
}

// revisionsInTheRunner runs a handler that declares revision 1 as a new run, as an old one, and across a continuation.
func revisionsInTheRunner(f *fixture) {
	f.startClient(append(f.direct(), "REVISION=1"))
	f.programs.set("order", []op{ifRevised(signal("kyc")), sleep("pack", 1)})
	f.programs.set("loop", []op{sleep("rest", 1), {Do: "continue", Item: "order"}})
	for _, test := range []struct {
		item     string
		revision any
		want     string
	}{
		{"order", nil, `kyc#1:signal:open`},
		{"order", 0, `[0,null]`},
		{"order", 2, `failed`},
		{"loop", 0, `kyc#1:signal:open`},
	} {
		arg := map[string]any{"item": test.item, "signals": struct{}{}, "answers": struct{}{}}
		if test.revision != nil {
			arg["revision"] = test.revision
		}
		got := strings.ReplaceAll(f.client.do("test", arg), " ", "")
		f.contains(fmt.Sprintf("%s with revision %v", test.item, test.revision), got, test.want)
	}
}

// revisionsUnderFormat8 checks that old runs go on, and that new ones wait for the end of the upgrade and say so.
func revisionsUnderFormat8(t *testing.T, sdks []sdk) {
	c := startCluster(t, "QUORATE_HOLD_FORMAT=8")
	var waiting []flow
	for _, s := range sdks {
		f := newFixture(t, c, s)
		d := deployment{f, f.startBoth(f.direct())}
		old := f.flow(ifRevised(), signal("go"))
		old.suspended("go#1")
		d.replace(1)
		old.send("signal", "go", 1)
		old.completes(`[0,1]`)
		fresh := f.flow(ifRevised())
		eventually(t, "task why to name the format", func() bool {
			why, err := c.admin.Why(t.Context(), fresh.id)
			return err == nil && strings.Contains(encode(why), "revision 1 needs ledger format 9")
		})
		f.equal("runs of the handler", fresh.runs(), 0)
		waiting = append(waiting, fresh)
	}
	_, err := c.admin.ReleaseFormat(t.Context())
	must(t, err)
	for _, w := range waiting {
		w.equal("attempts", w.completes(`[1]`).Attempts, 1)
	}
}
