//go:build e2e

package workertest_test

import (
	"encoding/json"
	"sync"
	"syscall"
	"testing"

	"github.com/quorate/quorate/node/api"
)

var (
	verified   = api.TaskSpec{Guarantee: "exactly_once", Verify: json.RawMessage(`{"action":"check"}`)}
	unverified = api.TaskSpec{Guarantee: "exactly_once", Rollback: json.RawMessage(`{"action":"undo","on_unknown":false}`)}
)

func TestPython(t *testing.T) { runScenarios(t, pythonCommand, map[string]func(fixture){}) }

func TestTypeScript(t *testing.T) {
	runScenarios(t, typescriptCommand, map[string]func(fixture){"synchronous block": synchronousBlock, "ping timeout": pingTimeout})
}

func runScenarios(t *testing.T, command func(*testing.T) []string, scenarios map[string]func(fixture)) {
	t.Parallel()
	scenarios["outcomes"], scenarios["orderly stop"], scenarios["cancellation"] = outcomes, orderlyStop, cancellation
	scenarios["frozen node"], scenarios["lease clock"] = frozenNode, leaseClock
	argv, n := command(t), openNode(t)
	var running sync.WaitGroup // they mostly wait, so they are not limited by -parallel
	for name, scenario := range scenarios {
		running.Go(func() { t.Run(name, func(t *testing.T) { scenario(fixture{t, n, argv, uniqueName()}) }) })
	}
	running.Wait()
}

// The first call of each handler misbehaves as its action says; a second call pays.
func outcomes(f fixture) {
	f.startWorker(f.node.APIAddr())
	for _, c := range []struct {
		action string
		spec   api.TaskSpec
		want   outcome
	}{
		{"async", verified, outcome{"completed", 1, 1, false}},
		{"late", verified, outcome{"completed", 1, 1, true}},
		{"never", verified, outcome{"completed", 1, 1, true}},
		{"never", unverified, outcome{"unknown", 0, 1, false}},
		{"crash", verified, outcome{"completed", 2, 1, true}},
		{"crash", api.TaskSpec{}, outcome{"completed", 2, 1, false}},
		{"failed", verified, outcome{"completed", 2, 1, true}},
		{"failed", unverified, outcome{"unknown", 0, 0, false}},
		{"notdone", verified, outcome{"completed", 2, 1, false}},
		{"permanent", api.TaskSpec{}, outcome{"failed", 1, 0, false}},
		{"defer", verified, outcome{"completed", 1, 1, false}},
		{"returned", verified, outcome{"completed", 2, 1, false}},
		{"returnedodd", verified, outcome{"completed", 2, 1, true}},
		{"group", verified, outcome{"completed", 2, 1, true}},
		{"generator", verified, outcome{"failed", 1, 0, true}},
		{"unawaited", verified, outcome{"failed", 1, 0, true}},
		{"hang", api.TaskSpec{AttemptTimeoutSeconds: 2}, outcome{"completed", 2, 1, false}},
	} {
		f.submit(c.action, c.spec).expect(c.want)
	}
}

// SIGTERM neither uses an attempt nor repeats a payment that is in flight.
func orderlyStop(f fixture) {
	worker := f.startWorker(f.node.APIAddr())
	redeploy := func() {
		must(f.T, worker.Process.Signal(syscall.SIGTERM))
		must(f.T, worker.Wait())
		worker = f.startWorker(f.node.APIAddr())
	}
	for _, action := range []string{"wait", "waitasync"} {
		p := f.submit(action, api.TaskSpec{})
		p.awaitRequest(&p.began)
		redeploy()
		p.expect(outcome{"completed", 1, 1, false})
	}
	p := f.submit("inflight", verified)
	p.awaitRequest(&p.paid)
	redeploy()
	p.expect(outcome{"completed", 1, 1, true})
}

func cancellation(f fixture) {
	f.startWorker(f.node.APIAddr())
	for _, action := range []string{"wait", "waitasync"} {
		p := f.submit(action, api.TaskSpec{LeaseSeconds: 3600})
		p.awaitRequest(&p.began)
		_, err := f.node.Cancel(f.Context(), p.id, "operator", "no longer needed")
		must(f.T, err)
		p.awaitRequest(&p.quit)
	}
}

// A handler outlasts its lease because renewals move to the address that the worker has learned. They continue while
// its outcome is stuck. The handler advances the worker's clock, because a busy host would lose a short lease.
func frozenNode(f fixture) {
	var gate *renewalGate
	f.node, gate = f.openGatedNode()
	addr, frozen := f.freezableProxy()
	p := f.submit("long", api.TaskSpec{LeaseSeconds: 3600})
	gate.start(p)
	f.startWorker(addr)
	p.awaitRequest(&p.began)
	frozen.Store(true)
	close(p.proceed)
	p.expect(outcome{"completed", 1, 1, false})
}

// The worker survives a stream that goes silent, and learns of a cancellation on the next one.
func pingTimeout(f fixture) {
	addr, frozen := f.freezableProxy()
	f.startWorker(addr)
	p := f.submit("wait", api.TaskSpec{LeaseSeconds: 3600})
	p.awaitRequest(&p.began)
	frozen.Store(true)
	_, err := f.node.Cancel(f.Context(), p.id, "operator", "no longer needed")
	must(f.T, err)
	p.awaitRequest(&p.quit)
	f.submit("async", api.TaskSpec{}).expect(outcome{"completed", 1, 1, false})
}

// With no node left to revoke the lease, the worker's own clock stops the handler.
func leaseClock(f fixture) {
	f.node = openNode(f.T)
	f.startWorker(f.node.APIAddr())
	p := f.submit("wait", api.TaskSpec{LeaseSeconds: 3})
	p.awaitRequest(&p.began)
	must(f.T, f.node.Close())
	p.awaitRequest(&p.quit)
}

// The handler blocks for the length of its lease, sees its abort signal and returns early. That
// return must not complete the payment.
func synchronousBlock(f fixture) {
	f.startWorker(f.node.APIAddr())
	spec := unverified
	spec.LeaseSeconds = 2
	p := f.submit("block", spec)
	p.awaitRequest(&p.calls)
	f.submit("async", api.TaskSpec{}).expect(outcome{"completed", 1, 1, false}) // the only slot is free again
	p.expect(outcome{"unknown", 0, 0, false})
}
