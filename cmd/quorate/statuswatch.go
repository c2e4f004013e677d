package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	pollRetryTime    = 3 * time.Second        // retry time per poll before the cluster is shown as unreachable
	minWatchInterval = 200 * time.Millisecond // minimum polling interval
	redrawInterval   = time.Second            // redraw interval, which keeps the clock ticking
	plainColumns     = 80                     // size used when the output is not a terminal
	plainRows        = 200
)

// watch polls the cluster until ctx is done. It redraws a terminal in place, and prints each change
// to any other output. The client fails over if a node goes down.
func (c *statusCmd) watch(ctx context.Context, con console) error {
	if c.Every < minWatchInterval {
		return usageError{fmt.Errorf("--every %v: want at least %v", c.Every, minWatchInterval)}
	}
	cl, err := c.clientWithRetry(pollRetryTime)
	if err != nil {
		return err
	}
	defer cl.Close()
	g, err := c.firstSnapshot(ctx, cl)
	if err != nil {
		return err
	}
	var to interface{ show(*statusSnapshot) error } = &printer{out: con.out, json: c.JSON}
	if !c.JSON && isTerminal(con.out) && os.Getenv("TERM") != "dumb" {
		s := &screen{out: con.out.(*os.File)}
		defer s.close(g)
		to = s
	}
	ctx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	snapshots := make(chan *statusSnapshot)
	running.Go(func() {
		for sleep(ctx, c.Every) {
			next := pollStatus(ctx, cl)
			select {
			case <-ctx.Done():
				return
			case snapshots <- &next:
			}
		}
	})
	clock := time.NewTicker(redrawInterval)
	defer clock.Stop()
	for {
		if err := to.show(g); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-clock.C:
		case next := <-snapshots:
			if e := new(api.Error); errors.As(next.err, &e) && e.Retry == api.RetryNo {
				return next.err // a permanent error, such as an expired token
			}
			g.update(next)
		}
	}
}

// firstSnapshot polls until a node responds. It fails on a permanent error or after --patience.
func (c *statusCmd) firstSnapshot(ctx context.Context, cl *client.Client) (*statusSnapshot, error) {
	for began := time.Now(); ; {
		g := pollStatus(ctx, cl)
		e := new(api.Error)
		if g.err == nil || ctx.Err() != nil || errors.As(g.err, &e) && e.Retry == api.RetryNo || c.Patience > 0 && time.Since(began) >= c.Patience {
			return &g, g.err
		}
	}
}

// statusSnapshot is a snapshot of the cluster status.
type statusSnapshot struct {
	api.Cluster
	at  time.Time
	err error // error of the latest poll since the snapshot
}

func pollStatus(ctx context.Context, cl *client.Client) statusSnapshot {
	ctx, cancel := context.WithTimeout(ctx, 3*pollRetryTime) // leaves time to fail over from a hung node
	defer cancel()
	v, err := cl.Cluster(ctx)
	return statusSnapshot{v, time.Now(), err}
}

// update replaces g with next. If next failed, it keeps the old snapshot and records the error.
func (g *statusSnapshot) update(next *statusSnapshot) {
	if next.err != nil {
		g.err = next.err
		return
	}
	*g = *next
}

// printer prints the status whenever it changes.
type printer struct {
	out  io.Writer
	json bool
	last string
}

func (p *printer) show(g *statusSnapshot) error {
	stable := strings.Join(g.lines(p.out, plainColumns, plainRows, time.Time{}), "\n")
	if stable == p.last {
		return nil
	}
	again := p.last != ""
	p.last = stable
	if p.json {
		if g.err != nil {
			return nil // no new status to print
		}
		b, err := json.Marshal(g.Cluster)
		if err != nil {
			return err
		}
		return say(p.out, "%s\n", display.JSON(b))
	}
	text := strings.Join(g.lines(p.out, plainColumns, plainRows, time.Now()), "\n") + "\n"
	if again {
		text = "\n" + text
	}
	_, err := io.WriteString(p.out, text)
	return err
}

// screen draws on the terminal's alternate screen, which preserves the previous contents.
type screen struct {
	out  *os.File
	open bool
}

func (s *screen) size() (columns, rows int) {
	columns, rows, err := term.GetSize(int(s.out.Fd()))
	if err != nil || columns < 1 || rows < 1 {
		return plainColumns, 24
	}
	return columns, rows
}

func (s *screen) show(g *statusSnapshot) error {
	var b bytes.Buffer
	if !s.open {
		s.open = true
		b.WriteString("\x1b[?1049h\x1b[?25l")
	}
	b.WriteString("\x1b[H")
	columns, rows := s.size()
	for i, l := range g.lines(s.out, columns, rows, time.Now()) {
		if i > 0 {
			b.WriteString("\r\n")
		}
		b.WriteString(l + "\x1b[K")
	}
	b.WriteString("\x1b[J")
	_, err := s.out.Write(b.Bytes())
	return err
}

// close restores the terminal and prints the final status.
func (s *screen) close(g *statusSnapshot) {
	if !s.open {
		return
	}
	columns, rows := s.size()
	_, _ = io.WriteString(s.out, "\x1b[?25h\x1b[?1049l"+strings.Join(g.lines(s.out, columns, rows, time.Now()), "\n")+"\n")
}
