//go:build e2e && linux

package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/node"
)

var (
	offlineMinutes = flag.Int("offline-minutes", 120, "length of an outage in TestLongOutage; a month has 43200")
	outages        = flag.Int("outages", 1, "number of outages in TestLongOutage")
)

const roleVariable = "READINGS_TEST_ROLE"

// TestMain lets the tests start this executable as a device. Such a process prints its peak memory last.
func TestMain(m *testing.M) {
	switch os.Getenv(roleVariable) {
	case "device":
		main()
	case "offline":
		if err := storeOffline(os.Args[1], os.Args[2], os.Args[3]); err != nil {
			log.Fatal(err)
		}
	default:
		os.Exit(m.Run())
	}
	status, _ := os.ReadFile("/proc/self/status")
	fmt.Printf("peak RSS %s KiB, memory limit %d MiB\n", regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1], debug.SetMemoryLimit(-1)>>20)
}

// storeOffline stores a reading for each second of a range of minutes, without waiting. The node is on disk. The spool is in
// memory, because a month's fsyncs would take most of an hour.
func storeOffline(dir, firstMinute, endMinute string) error {
	ctx := context.Background()
	first, _ := strconv.Atoi(firstMinute)
	end, _ := strconv.Atoi(endMinute)
	cfg := nodeConfig(filepath.Join(dir, "node"))
	cfg.Logger = quiet
	debug.SetMemoryLimit(cfg.SoftMemoryLimit())
	n, err := node.Open(cfg)
	if err != nil {
		return err
	}
	defer n.Close()
	if err := n.AwaitReady(ctx); err != nil {
		return err
	}
	s, err := openSpool(vfs.NewMem(), "/spool")
	for second := first * 60; second < end*60 && err == nil; second++ {
		err = s.accept(reading(second))
		if err == nil && second%60 == 59 {
			err = upload(ctx, s, n, quiet)
		}
	}
	return err
}

type process struct {
	*exec.Cmd
	in  io.Writer
	out *bufio.Reader
}

func startProcess(t *testing.T, role string, args ...string) process {
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	cmd.Env = append(os.Environ(), roleVariable+"="+role, "GOGC=100")
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return process{cmd, in, bufio.NewReader(out)}
}

// send reports whether the process has acknowledged reading n.
func (p process) send(n int) bool {
	_, _ = fmt.Fprintf(p.in, "%s\n", reading(n))
	response, _ := p.out.ReadString('\n')
	return response == "ok\n"
}

// finish waits for the process to exit, and describes its resource use.
func (p process) finish(t *testing.T) string {
	var peakKiB, limitMiB int64
	_, errReport := fmt.Fscanf(p.out, "peak RSS %d KiB, memory limit %d MiB\n", &peakKiB, &limitMiB)
	check(t, p.Wait())
	check(t, errReport)
	if cfg := node.Edge(); limitMiB != cfg.SoftMemoryLimit()>>20 {
		t.Errorf("the memory limit is %d MiB, want %d", limitMiB, cfg.SoftMemoryLimit()>>20)
	}
	cpu := p.ProcessState.UserTime() + p.ProcessState.SystemTime()
	return fmt.Sprintf("%.1f s of CPU time, peak RSS %d MiB", cpu.Seconds(), peakKiB>>10)
}

func startListeningHub(t *testing.T) *testHub {
	return startHub(t, node.Config{DataDir: t.TempDir(), APIAddr: "127.0.0.1:0", PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0"})
}

func TestKilledProcessLosesAndRepeatsNothing(t *testing.T) {
	random := testseed.Rand(1, 0)
	hub := startListeningHub(t)
	args := []string{"-dir", t.TempDir(), "-link", hub.linkFile, "-every", "5ms"}
	var acknowledged []int
	next := 0
	for round := range 12 {
		p := startProcess(t, "device", args...)
		if round%2 == 1 { // the other rounds end during the start
			if !p.send(next) {
				t.Fatalf("reading %d was not acknowledged", next)
			}
			hub.await(t, next, next+1)
			next++
		}
		time.AfterFunc(time.Duration(random.Int64N(int64(300*time.Millisecond))), func() { _ = p.Process.Kill() })
		for ; p.send(next); next++ {
			acknowledged = append(acknowledged, next)
		}
		next++               // its outcome is unknown
		_ = p.Process.Kill() // after a refusal
		_ = p.Wait()
	}
	p := startProcess(t, "device", args...)
	if !p.send(next) {
		t.Fatal("the last reading was not acknowledged")
	}
	for _, n := range append(acknowledged, next) {
		hub.await(t, n, n+1)
	}
	check(t, p.Process.Signal(syscall.SIGTERM))
	p.finish(t)
	hub.checkNoRepeat(t)
	t.Logf("%d readings were acknowledged", len(acknowledged))
}

// TestLongOutage stores readings offline, and then delivers them. A second month shows that pruning makes room for it.
func TestLongOutage(t *testing.T) {
	hub := startListeningHub(t)
	dir := t.TempDir()
	for outage := range *outages {
		first := outage * *offlineMinutes
		end := first + *offlineMinutes
		used := startProcess(t, "offline", dir, strconv.Itoa(first), strconv.Itoa(end)).finish(t)
		t.Logf("stored %d readings: %s, %d MiB on disk", *offlineMinutes*60, used, checkDiskBudget(t, dir)>>20)

		began := time.Now()
		p := startProcess(t, "device", "-dir", dir, "-link", hub.linkFile)
		hub.await(t, first*60, end*60)
		took := time.Since(began)
		check(t, p.Process.Signal(syscall.SIGTERM))
		used = p.finish(t)
		t.Logf("delivered them in %.1f s: %s, %d MiB on disk", took.Seconds(), used, checkDiskBudget(t, dir)>>20)
		hub.checkNoRepeat(t)
	}
	if want := *outages * *offlineMinutes; hub.batches != want {
		t.Errorf("%d batches arrived, want %d", hub.batches, want)
	}
}

func checkDiskBudget(t *testing.T, dir string) (size int64) {
	check(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += info.Size()
		}
		return err
	}))
	if budget := node.Edge().DiskBudgetBytes; size > budget {
		t.Errorf("the device has %d bytes on disk, want at most %d", size, budget)
	}
	return size
}
