package proc

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"reflect"
	"sync"
	"time"
)

// maxDrain bounds the output that is read after the child's exit. It is the largest pipe buffer
// that Linux grants by default.
const maxDrain = 1 << 20

// pipes copies a child's input and output. Unlike package exec, it does not wait for EOF, which a
// process that escaped could withhold.
type pipes struct {
	active       chan struct{} // signalled by output
	theirs, ours []*os.File
	copies       sync.WaitGroup
}

func (p *pipes) attach(cmd *exec.Cmd, s Spec) (err error) {
	if f, ok := s.Stdin.(*os.File); ok {
		cmd.Stdin = f
	} else if s.Stdin != nil {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		cmd.Stdin, p.theirs, p.ours = r, append(p.theirs, r), append(p.ours, w)
		p.copies.Go(func() {
			_, _ = io.Copy(w, s.Stdin) // the child need not read its input
			_ = w.Close()
		})
	}
	if cmd.Stdout, err = p.output(s.Stdout); err != nil {
		return err
	}
	if reflect.ValueOf(s.Stdout).Comparable() && s.Stdout == s.Stderr {
		cmd.Stderr = cmd.Stdout // one pipe keeps the order
		return nil
	}
	cmd.Stderr, err = p.output(s.Stderr)
	return err
}

// output returns a pipe that feeds to.
func (p *pipes) output(to io.Writer) (*os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	if to == nil {
		to = io.Discard
	}
	p.theirs, p.ours = append(p.theirs, w), append(p.ours, r)
	p.copies.Go(func() {
		buf := make([]byte, 32<<10)
		for {
			n, err := r.Read(buf)
			if err != nil {
				break
			}
			select {
			case p.active <- struct{}{}:
			default:
			}
			_, _ = to.Write(buf[:n]) // a failed writer must not block the child
		}
		for left := maxDrain; left > 0; {
			n := readBuffered(r, buf)
			if n <= 0 {
				break
			}
			_, _ = to.Write(buf[:n])
			left -= n
		}
	})
	return w, nil
}

// started closes the child's ends, of which it now has its own descriptors.
func (p *pipes) started() {
	for _, f := range p.theirs {
		_ = f.Close()
	}
	p.theirs = nil
}

// close delivers the buffered output and stops copying.
func (p *pipes) close() {
	p.started()
	for _, f := range p.ours {
		_ = f.SetDeadline(time.Unix(1, 0)) // the input may be closed already
	}
	p.copies.Wait()
	for _, f := range p.ours {
		_ = f.Close()
	}
}

// Conn is a dialogue with a child process over its stdin and stdout.
type Conn struct {
	in     *os.File
	out    *io.PipeReader
	cancel context.CancelCauseFunc
	done   chan struct{}
	err    error // read only after done is closed
}

var errClosed = errors.New("connection closed")

// Open runs a process like [Run], but connects its stdin and stdout to the returned Conn. The
// caller must read until EOF or call Close. A failure to start is reported by Wait and Close.
func Open(ctx context.Context, s Spec) (*Conn, error) {
	stdin, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	out, stdout := io.Pipe()
	s.Stdin, s.Stdout = stdin, stdout
	ctx, cancel := context.WithCancelCause(ctx)
	c := &Conn{in: in, out: out, cancel: cancel, done: make(chan struct{})}
	go func() {
		c.err = Run(ctx, s)
		cancel(nil)
		close(c.done)
		_, _, _ = stdin.Close(), in.Close(), stdout.Close()
	}()
	return c, nil
}

// Read reads the child's stdout. It returns io.EOF after the child has exited.
func (c *Conn) Read(b []byte) (int, error) { return c.out.Read(b) }

// Write writes to the child's stdin. It fails once the child has exited.
func (c *Conn) Write(b []byte) (int, error) { return c.in.Write(b) }

// CloseWrite closes the child's stdin, which asks most servers to exit.
func (c *Conn) CloseWrite() { _ = c.in.Close() }

// Done is closed when the child and its descendants have exited.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Wait waits for Done, and returns the result of [Run].
func (c *Conn) Wait() error {
	<-c.done
	return c.err
}

// Close stops the child and waits for it. It returns nil if that was the reason for the exit.
func (c *Conn) Close() error {
	c.cancel(errClosed)
	c.CloseWrite()
	_ = c.out.Close()
	if err := c.Wait(); !errors.Is(err, errClosed) {
		return err
	}
	return nil
}
