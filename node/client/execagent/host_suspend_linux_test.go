package execagent

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/hostclock"
)

// After a suspend, a command is paused until the cluster has decided about its lease. It then continues, or is killed
// without running again.
func TestCommandIsPausedAfterHostSuspend(t *testing.T) {
	for _, c := range []struct {
		name    string
		status  int // of the renewal
		verdict string
		pays    bool
	}{
		{"valid lease", http.StatusOK, api.VerdictComplete, true},
		{"ended lease", http.StatusConflict, api.VerdictUnknown, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			pidFifo, goFifo, receipt := filepath.Join(dir, "pid"), filepath.Join(dir, "go"), filepath.Join(dir, "receipt")
			pids, goAhead := openFifo(t, pidFifo), openFifo(t, goFifo)
			script := fmt.Sprintf("trap '' TERM; echo $$ >%s; read x <%s; : >%s", pidFifo, goFifo, receipt)
			respond := make(chan struct{})
			settled := runOnHourLease(t, script, func(w http.ResponseWriter, r *http.Request) {
				select {
				case <-respond:
				case <-r.Context().Done():
				}
				w.WriteHeader(c.status)
				_ = json.NewEncoder(w).Encode(api.Errorf(c.status, 5, "stale_lease", api.RetryNo, "the lease has expired"))
			})
			var pid int
			if _, err := fmt.Fscan(pids, &pid); err != nil {
				t.Fatal(err)
			}

			hostclock.Emulate(2*time.Hour, 0)
			paused := make(chan error, 1)
			go func() { paused <- awaitPause(pid) }()
			if err := next(t, paused, "pause"); err != nil {
				t.Fatal(err)
			}
			if _, err := goAhead.WriteString("\n"); err != nil {
				t.Fatal(err)
			}
			close(respond)

			s := next(t, settled, "settlement")
			_, err := os.Stat(receipt)
			if paid := err == nil; s.Verdict != c.verdict || paid != c.pays {
				t.Errorf("verdict %q, paid %v; want %q, %v", s.Verdict, paid, c.verdict, c.pays)
			}
		})
	}
}

func openFifo(t *testing.T, path string) *os.File {
	t.Helper()
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// awaitPause waits until a child of this process is stopped by a signal. It fails if the child ends first.
func awaitPause(pid int) error {
	for {
		if err := unix.Waitid(unix.P_PID, pid, nil, unix.WSTOPPED|unix.WNOWAIT, nil); err != unix.EINTR {
			return err
		}
	}
}

// runOnHourLease runs a script under a lease whose regular renewal is not due during a test.
func runOnHourLease(t *testing.T, script string, renew http.HandlerFunc) <-chan api.Settlement {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/renew") {
			renew(w, r)
		} else if !strings.HasSuffix(r.URL.Path, "/start") {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(node.Close)
	cl, err := client.New(client.Config{URLs: []string{node.URL}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	a := &Agent{cfg: Config{Client: cl, Command: []string{"sh", "-c", script}, Grace: time.Second, HideLog: true, Logger: slog.New(slog.DiscardHandler)}}
	lease := api.Lease{TaskID: "t1", LeaseSeconds: 3600, Guarantee: "exactly_once"}
	settled := make(chan api.Settlement, 1)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		s, _, _ := cl.RunAttempt(t.Context(), client.Attempt{Lease: lease, ReportTimeout: time.Millisecond, // the fake node takes no report
			Perform: func(ctx context.Context) api.Settlement { return a.command(ctx, lease) }})
		settled <- s
	})
	return settled
}

func TestPauseReachesTheSession(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "pid")
	pids := openFifo(t, fifo)
	p, err := start(exec.Command("sh", "-c", "timeout 1000 sh -c 'echo $$ >"+fifo+"; exec sleep 1000'; echo finished"), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		p.stop(syscall.SIGKILL)
		<-p.ended
	}()
	var pid int
	if _, err := fmt.Fscan(pids, &pid); err != nil {
		t.Fatal(err)
	}
	for _, paused := range []bool{true, false} {
		p.setPaused(paused)
		for late := time.Now().Add(time.Minute); ; runtime.Gosched() { // only a parent can wait for this event
			stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
			if err == nil && strings.Contains(string(stat), ") T ") == paused {
				break
			}
			if time.Now().After(late) {
				t.Fatalf("paused %v: the grandchild has the status %q, %v", paused, stat, err)
			}
		}
	}
}
