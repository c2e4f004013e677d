//go:build e2e

package backlog

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
)

var (
	binary     = flag.String("quorate", "", "absolute path of the quorate binary; default a new build")
	realAgents = flag.String("agents", "", "absolute path of an npm project with the real agents; default stand-ins")
	keep       = flag.Bool("keep", false, "keep the repositories and the logs")
)

// timeout limits each wait. It is long enough for a heavily loaded machine.
const timeout = 6 * time.Minute

var standIns = map[string]func(args []string) error{
	"claude":   claudeStandIn,
	"codex":    codexStandIn,
	"gemini":   func([]string) error { return acpStandIn("gemini") },
	"opencode": func([]string) error { return acpStandIn("opencode") },
}

// buildDir holds the binary that the tests share.
var buildDir string

var quorateBinary = sync.OnceValues(func() (path string, err error) {
	if *binary != "" {
		return *binary, nil
	}
	if buildDir, err = os.MkdirTemp("", "backlog-build-"); err != nil {
		return "", err
	}
	return proc.Build(context.Background(), buildDir)
})

func TestMain(m *testing.M) {
	if standIn, ok := standIns[filepath.Base(os.Args[0])]; ok {
		exitOn(standIn(os.Args[1:]))
		return
	}
	flag.Parse()
	if *realAgents != "" {
		interfaces, err := net.Interfaces()
		exitOn(errors.Join(err, loopbackOnly(interfaces)))
	}
	m.Run()
	os.RemoveAll(buildDir)
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// loopbackOnly returns an error if a process with these interfaces might reach another host.
func loopbackOnly(interfaces []net.Interface) error {
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			return fmt.Errorf("the interface %s is up, but real agents run only in a loopback-only network namespace; use make crew-agents", i.Name)
		}
	}
	return nil
}

func TestRealAgentsNeedIsolation(t *testing.T) {
	isolated := []net.Interface{{Name: "lo", Flags: net.FlagUp | net.FlagLoopback}, {Name: "tunl0"}}
	must(t, loopbackOnly(isolated))
	if loopbackOnly(append(isolated, net.Interface{Name: "eth0", Flags: net.FlagUp})) == nil {
		t.Error("a host with a network passes as isolated")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !done(); {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
		time.Sleep(50 * time.Millisecond) // files, git refs and other processes send no event
	}
}
