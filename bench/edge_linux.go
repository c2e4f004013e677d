package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// edgeInNamespace runs the benchmark in a new network namespace, whose loopback interface carries only
// the cluster's packets. It returns an empty report if the system does not permit that.
func edgeInNamespace(ctx context.Context, cfg EdgeConfig) (r EdgeReport, err error) {
	cmd := exec.CommandContext(ctx, cfg.Binary, "bench", "edge", "--isolated", "--json", "--program="+cfg.Program, "--dir="+cfg.Dir,
		"--network-profile="+cfg.NetworkProfile, "--duration="+cfg.Duration.String())
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &stdout, &stderr, &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // lets it delete its directories
	if uid := os.Geteuid(); uid != 0 {
		cmd.SysProcAttr.Cloneflags |= unix.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: uid, Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	if cmd.Start() != nil {
		return r, nil
	}
	if err := cmd.Wait(); err != nil {
		if strings.Contains(stdout.String()+stderr.String(), noLoopback) {
			return r, nil
		}
		return r, fmt.Errorf("bench: edge: %w: %s", err, strings.TrimSpace(stdout.String()+stderr.String()))
	}
	return r, json.Unmarshal(stdout.Bytes(), &r)
}

// noLoopback starts the error of a process that may create a namespace but not configure it.
const noLoopback = "cannot enable the loopback interface"

func enableLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("bench: %s: %w", noLoopback, err)
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err == nil {
		lo.SetUint16(unix.IFF_UP | unix.IFF_LOOPBACK)
		err = unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
	}
	if err != nil {
		return fmt.Errorf("bench: %s: %w", noLoopback, err)
	}
	return nil
}

// loopbackBytes returns the bytes that the loopback interface of this network namespace has carried.
func loopbackBytes() (n int64, err error) {
	b, err := os.ReadFile("/proc/self/net/dev")
	if err == nil {
		_, rest, _ := strings.Cut(string(b), " lo:")
		_, err = fmt.Sscan(rest, &n)
	}
	return n, err
}

// deviceWrites flushes the file system of dir, and returns the name of its block device and the bytes
// written to it. The name is empty if there is no such device, as on tmpfs or overlayfs.
func deviceWrites(dir string) (name string, written int64, err error) {
	d, err := os.Open(dir)
	if err != nil {
		return "", 0, err
	}
	defer d.Close()
	var st unix.Stat_t
	if err := errors.Join(unix.Syncfs(int(d.Fd())), unix.Fstat(int(d.Fd()), &st)); err != nil {
		return "", 0, err
	}
	device, err := filepath.EvalSymlinks(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return "", 0, nil
	}
	const sectorsWritten, sectorBytes = 6, 512 // see the kernel's Documentation/block/stat.rst
	b, err := os.ReadFile(filepath.Join(device, "stat"))
	fields := strings.Fields(string(b))
	if len(fields) <= sectorsWritten {
		return "", 0, errors.Join(fmt.Errorf("cannot read the statistics of %s", device), err)
	}
	written, err = strconv.ParseInt(fields[sectorsWritten], 10, 64)
	return filepath.Base(device), written * sectorBytes, err
}

// residentMiB returns a process's resident memory, in total and without file-backed pages.
func residentMiB(pid int) (all, own float64, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	var size, resident, fileBacked float64
	if err == nil {
		_, err = fmt.Sscan(string(b), &size, &resident, &fileBacked)
	}
	page := float64(os.Getpagesize()) / (1 << 20)
	return resident * page, (resident - fileBacked) * page, err
}

// measureProgram runs the program without arguments in an empty directory, and measures its memory once it is idle.
func (r *EdgeReport) measureProgram(ctx context.Context, cfg EdgeConfig) error {
	path, err := filepath.Abs(cfg.Program)
	if err != nil {
		return err
	}
	ctx, kill := context.WithCancel(ctx)
	defer kill()
	cmd := exec.CommandContext(ctx, path)
	if cmd.Dir, err = os.MkdirTemp("", "quorate-edge-"); err != nil {
		return err
	}
	defer os.RemoveAll(cmd.Dir)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &output, &output, time.Second
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // cmd.ProcessState has the result
		close(exited)
	}()
	select {
	case <-exited:
		return fmt.Errorf("%s must keep running, but ended with %v: %.2000s", cfg.Program, cmd.ProcessState, &output)
	case <-time.After(cfg.settle()):
	}
	r.RSSMiB, r.OwnMiB, err = residentMiB(cmd.Process.Pid)
	kill()
	<-exited
	return err
}
