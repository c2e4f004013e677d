package execagent

import (
	"os/exec"
	"testing"
	"time"
)

func takeGuard(t *testing.T, pool *guardPool) *guard {
	t.Helper()
	g, err := pool.get()
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// A reused guard kills its current command, and has forgotten the previous one.
func TestReusedGuard(t *testing.T) {
	var pool guardPool
	defer pool.close()
	first := takeGuard(t, &pool)
	previous := exec.Command("cat")
	previous.SysProcAttr = sessionAttr()
	input, err := previous.StdinPipe()
	if err == nil {
		err = previous.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	first.watch(previous.Process.Pid)
	pool.put(first)

	g := takeGuard(t, &pool)
	defer g.end()
	if g != first {
		t.Error("got a new guard, want the idle one")
	}
	current, err := start(exec.Command("sleep", "1000"), g)
	if err != nil {
		t.Fatal(err)
	}
	_ = g.hold.Close() // as if this process had died
	next(t, current.ended, "end of the current command")
	_ = g.cmd.Wait() // it kills itself last
	_ = input.Close()
	if err := previous.Wait(); err != nil {
		t.Errorf("the previous command: %v, want a normal exit", err)
	}
}

func TestUnfitGuardIsNotReused(t *testing.T) {
	for name, use := range map[string]func(*guardPool, *guard){
		"with a timer": func(pool *guardPool, g *guard) {
			g.killAfter(time.Hour)
			pool.put(g)
		},
		"killed while idle": func(pool *guardPool, g *guard) {
			pool.put(g)
			_ = g.cmd.Process.Kill()
			_, _ = g.cmd.Process.Wait()
		},
		"returned after close": func(pool *guardPool, g *guard) {
			pool.close()
			pool.put(g)
		},
	} {
		var pool guardPool
		first := takeGuard(t, &pool)
		use(&pool, first)
		second := takeGuard(t, &pool)
		if second == first {
			t.Errorf("%s: got the same guard, want a new one", name)
		}
		second.end()
	}
}
