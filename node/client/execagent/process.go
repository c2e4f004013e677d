package execagent

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/hostclock"
)

// process is a running command and its children, in a new session without a terminal. A password
// prompt therefore fails instead of suspending the process forever.
type process struct {
	cmd   *exec.Cmd
	guard *guard
	ended chan struct{} // closed after the command has exited and its group was killed
	err   error         // the command's exit error; read only after ended is closed

	mu       sync.Mutex // guards the fields below
	over     bool       // the group ID may have been reused
	stopping bool       // the running command was told to stop
	killed   bool       // it was sent SIGKILL, so no grace period remains
	paused   bool
	forwards bool // a process of its group had a handler for the stop's SIGTERM
}

// start starts cmd, watched by g if g is not nil. Output goes to cmd's Stdout and Stderr, including
// output that child processes write up to pipeWait after the command exits.
func start(cmd *exec.Cmd, g *guard) (*process, error) {
	p := &process{cmd: cmd, guard: g, ended: make(chan struct{})}
	began := make(chan error)
	go p.run(began)
	if err := <-began; err != nil {
		return nil, err
	}
	return p, nil
}

// run starts the command and waits for it on one locked OS thread. Linux kills the command when the
// thread that started it exits, and Go terminates a thread if a goroutine exits while locked to it.
func (p *process) run(began chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var out capture
	err := out.take(&p.cmd.Stdout)
	if err == nil {
		err = out.take(&p.cmd.Stderr)
	}
	if err == nil {
		p.cmd.SysProcAttr, p.cmd.WaitDelay = procAttr(), pipeWait
		if err = children.start(p.cmd); err == nil {
			p.guard.watch(p.cmd.Process.Pid)
		}
	}
	out.begin(err == nil)
	began <- err
	if err != nil {
		return
	}
	p.err = awaitEnd(p.cmd, func() {
		p.awaitOtherGroups()
		out.wait()
		p.killLeftovers()
		out.end()
	})
	children.forget(p.cmd)
	close(p.ended)
}

// sessionCheck is the polling interval for processes that outlive a stopped command.
const sessionCheck = 50 * time.Millisecond

// awaitOtherGroups gives the other process groups of a stopped command's session the rest of the grace period. It
// returns when they have exited or supervise has killed them.
//
// Many programs abort their cleanup at a second SIGTERM, so those groups get one only if nobody can have forwarded it:
// the command's group had no handler, and is now empty. The latter allows for a launcher that uses sigwait, such as tini.
func (p *process) awaitOtherGroups() {
	pid := p.cmd.Process.Pid
	p.mu.Lock()
	isSignalled := p.forwards
	p.mu.Unlock()
	for p.inGracePeriod() && otherGroupsRun(pid) {
		isSignalled = isSignalled || signalOrphanedGroups(pid, syscall.SIGTERM)
		time.Sleep(sessionCheck)
	}
}

func (p *process) inGracePeriod() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stopping && !p.killed && !p.guard.mayHaveKilled()
}

// killLeftovers kills the processes that remain after the command has exited: those of its group, and after a stop
// those of its whole session. It also completes a kill that the guard has begun, because the guard is ended next.
func (p *process) killLeftovers() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopping || p.paused || p.guard.mayHaveKilled() {
		signalSession(p.cmd.Process.Pid, syscall.SIGKILL)
	} else {
		_ = signalGroup(p.cmd.Process.Pid, syscall.SIGKILL) // the group may be empty
	}
	p.over = true
}

// stop sends SIGTERM to the command's group or SIGKILL to its session, and reports whether the command was still
// running. If it had exited before the first stop, its exit code is its own decision, and other groups are spared.
func (p *process) stop(s syscall.Signal) (running bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over {
		return false
	}
	pid := p.cmd.Process.Pid
	running = !isZombie(pid)
	p.stopping = p.stopping || running
	if p.stopping && s == syscall.SIGKILL {
		p.killed = true
		signalSession(pid, s)
	} else {
		p.forwards = p.forwards || p.stopping && groupHandles(pid, s)
		_ = signalGroup(pid, s) // the group may be empty
	}
	return running
}

// setPaused pauses or resumes the command's session.
func (p *process) setPaused(paused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over {
		return
	}
	p.paused = paused
	if paused {
		signalSession(p.cmd.Process.Pid, pauseSignal)
	} else {
		signalSession(p.cmd.Process.Pid, resumeSignal)
	}
}

// Polling intervals for the lease's deadline.
const (
	firstDeadlineCheck = 20 * time.Millisecond // a command that finishes sooner needs no timer process in the guard
	minDeadlineCheck   = 2 * time.Millisecond
	maxDeadlineCheck   = 50 * time.Millisecond // the longest that a command runs on a doubtful lease after the host wakes
)

// supervise waits for the process to end, and reports whether it had to be stopped. It
// gets SIGTERM when ctx ends, and its session gets SIGKILL after grace or at [client.StopDeadline],
// whichever is first. The guard enforces that deadline too, in case this process is frozen.
func (p *process) supervise(ctx context.Context, grace time.Duration) (stopped bool) {
	check := time.NewTimer(firstDeadlineCheck)
	defer check.Stop()
	var graceOver <-chan time.Time
	var guarded time.Time
	for cancelled := ctx.Done(); ; {
		select {
		case <-p.ended:
			return stopped
		case <-cancelled:
			cancelled = nil
			graceOver = time.After(grace)
			stopped = p.stop(syscall.SIGTERM)
		case <-graceOver:
			p.stop(syscall.SIGKILL)
		case <-check.C:
			deadline, ok := p.stopDeadline(ctx)
			if left := time.Until(deadline); ok && left <= 0 {
				p.stop(syscall.SIGKILL)
			} else if ok {
				if !deadline.Equal(guarded) {
					guarded = deadline
					p.guard.killAfter(left)
				}
				check.Reset(min(max(left/4, minDeadlineCheck), maxDeadlineCheck))
			}
		}
	}
}

// stopDeadline returns [client.StopDeadline]. A command cannot check its lease, so if that may have ended during a
// suspend of the host, the command is paused until the cluster has responded. Past the deadline it stays paused.
func (p *process) stopDeadline(ctx context.Context) (deadline time.Time, ok bool) {
	if !hostclock.LeaseInDoubt(ctx) {
		return client.StopDeadline(ctx)
	}
	p.setPaused(true)
	deadline, ok = client.StopDeadline(ctx)
	if time.Until(deadline) > 0 {
		p.setPaused(false)
	}
	return deadline, ok
}

// capture copies a command's output like package exec, but also reports when all writers have
// closed the pipes.
type capture struct {
	theirs, ours []*os.File
	to           []io.Writer
	copies       sync.WaitGroup
	done         chan struct{}
}

// take replaces *w with a pipe that feeds it.
func (c *capture) take(w *io.Writer) error {
	if *w == nil {
		return nil
	}
	r, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	c.ours, c.theirs, c.to = append(c.ours, r), append(c.theirs, theirs), append(c.to, *w)
	*w = theirs
	return nil
}

// begin starts copying if the command has started, and closes the pipes otherwise.
func (c *capture) begin(started bool) {
	for _, f := range c.theirs {
		_ = f.Close() // the command has its own descriptor
	}
	if !started {
		c.end()
		return
	}
	c.done = make(chan struct{})
	for i, r := range c.ours {
		c.copies.Go(func() { copyPipe(c.to[i], r) })
	}
	go func() {
		c.copies.Wait()
		close(c.done)
	}()
}

// wait returns when all writers have closed the pipes, or after pipeWait.
func (c *capture) wait() {
	t := time.NewTimer(pipeWait)
	defer t.Stop()
	select {
	case <-c.done:
	case <-t.C:
	}
}

// end stops copying.
func (c *capture) end() {
	for _, r := range c.ours {
		_ = r.SetReadDeadline(time.Now()) // every pipe supports deadlines
	}
	c.copies.Wait()
	for _, r := range c.ours {
		_ = r.Close()
	}
}

// maxPipeBytes is the largest buffer that a command can give a pipe without privileges.
const maxPipeBytes = 1 << 20

// copyBuffers saves 64 KiB of garbage for each command.
var copyBuffers = sync.Pool{New: func() any { return new([32 << 10]byte) }}

// copyPipe copies until EOF or the pipe's deadline. It then reads once more, because a slow writer
// leaves the end of the output in the pipe.
func copyPipe(w io.Writer, r *os.File) {
	buffer := copyBuffers.Get().(*[32 << 10]byte)
	defer copyBuffers.Put(buffer)
	plain := struct{ io.Reader }{r} // a File would allocate its own buffer
	if _, err := io.CopyBuffer(w, plain, buffer[:]); !errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	_ = r.SetReadDeadline(time.Now().Add(pipeWait / 10)) // a process outside the group may keep the pipe open
	rest := make([]byte, maxPipeBytes)
	if n, _ := r.Read(rest); n > 0 {
		_, _ = w.Write(rest[:n]) // the writers keep their own errors
	}
}

// childList tracks the processes that this package started and waits for.
type childList struct {
	starting sync.RWMutex // read-locked from a fork until its ID is recorded; ReapOrphans locks it
	pids     sync.Map     // a set of int
}

var children childList

// start starts cmd and records it atomically, so that ReapOrphans never reaps it.
func (l *childList) start(cmd *exec.Cmd) error {
	l.starting.RLock()
	defer l.starting.RUnlock()
	if err := cmd.Start(); err != nil {
		return err
	}
	l.pids.Store(cmd.Process.Pid, nil)
	return nil
}

// forget removes a command after it has been waited for.
func (l *childList) forget(cmd *exec.Cmd) { l.pids.Delete(cmd.Process.Pid) }
