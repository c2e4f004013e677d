package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/quorate/quorate/chaos/proc"
)

// processes manages the servers of one peer system. Each server is a new process of this program, with its
// data in a temporary directory.
type processes struct {
	dir   string
	all   []*exec.Cmd
	pipes []io.Closer // each server's stdin; closing it stops the server
}

// newProcesses creates the directory and finds n free loopback addresses.
func newProcesses(n int) (addrs []string, _ *processes, err error) {
	if addrs, err = proc.Addrs(n); err != nil {
		return nil, nil, err
	}
	dir, err := os.MkdirTemp("", "quorate-peers-")
	if err != nil {
		return nil, nil, err
	}
	return addrs, &processes{dir: dir}, nil
}

// start runs this program as a child process in the given role. The child exits when its stdin closes, so
// it never outlives the harness.
func (p *processes) start(name, role string, args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(p.dir, name+".log"))
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own descriptor
	cmd := exec.Command(self, append([]string{role}, args...)...)
	cmd.Stdout, cmd.Stderr = log, log
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	p.all, p.pipes = append(p.all, cmd), append(p.pipes, in)
	return nil
}

// programNode runs an installed program and kills it on a signal or when stdin closes. args holds
// the program's path and arguments.
func programNode(args []string) error {
	if len(args) == 0 {
		return errors.New("missing program name")
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	input := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // EOF or error
		close(input)
	}()
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, os.Interrupt)
	select {
	case err := <-ended:
		return err
	case <-input:
	case <-stop:
	}
	_ = cmd.Process.Kill() // the program's data is temporary
	<-ended
	return nil
}

// stopWait is how long a server has to exit before it is killed.
const stopWait = 10 * time.Second

// close stops all servers and deletes their data.
func (p *processes) close() {
	for i, cmd := range p.all {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have exited already
		_ = p.pipes[i].Close()
	}
	for _, cmd := range p.all {
		t := time.AfterFunc(stopWait, func() { _ = cmd.Process.Kill() })
		_ = cmd.Wait() // the results are already collected
		t.Stop()
	}
	_ = os.RemoveAll(p.dir) // best effort
}

// exitOnEOF exits the process when stdin closes, which means that the harness is gone.
func exitOnEOF() {
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // EOF or error
		os.Exit(1)
	}()
}

var errNotInstalled = errors.New("not installed")
