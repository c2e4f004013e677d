//go:build integration

package clustertest_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// An event stream starts at the present, delivers each event once and in order, and resumes from an
// ID on another node.
func TestEvents(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		enough := errors.New("enough")
		collect := func(n *nodetest.Node, after string, count int, begin func()) (got []api.Event) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			err := n.Events(ctx, api.EventRequest{After: after, Filter: api.AuditFilter{Verb: "submit", Shard: -1}}, func(string) { begin() }, func(ev api.Event) error {
				if ev.ID == "" {
					return nil
				}
				if got = append(got, ev); len(got) == count {
					return enough
				}
				return nil
			})
			if !errors.Is(err, enough) {
				t.Fatalf("%d events, want %d: %v", len(got), count, err)
			}
			return got
		}
		c.Nodes[0].MustSubmit(api.TaskSpec{Action: "before", Target: "it"})
		c.Eventually("applied everywhere", func() error {
			for _, n := range c.Nodes {
				if p, err := n.Audit(t.Context(), api.AuditFilter{Verb: "submit", Shard: -1}); err != nil || len(p.Records) != 1 {
					return fmt.Errorf("%s has %d: %v", n.ID, len(p.Records), err)
				}
			}
			return nil
		})
		all := collect(c.Nodes[0], "", 20, func() {
			for i := range 20 {
				c.Nodes[0].MustSubmit(api.TaskSpec{Action: "do", Target: fmt.Sprint(i)})
			}
		})
		last := map[uint32]uint64{}
		for _, ev := range all {
			if ev.Record.Action != "do" || ev.Record.Seq <= last[ev.Record.Shard] {
				t.Errorf("event %+v after %d", ev.Record, last[ev.Record.Shard])
			}
			last[ev.Record.Shard] = ev.Record.Seq
		}
		seen := map[string]bool{}
		for _, ev := range all[:10] {
			seen[ev.Record.TaskID] = true
		}
		for _, ev := range collect(c.Nodes[1], all[9].ID, 10, func() {}) {
			if seen[ev.Record.TaskID] {
				t.Errorf("%s again", ev.Record.TaskID)
			}
			seen[ev.Record.TaskID] = true
		}
		if len(seen) != 20 {
			t.Errorf("%d of 20", len(seen))
		}
		id := []byte(all[3].ID)
		id[20] ^= 1
		for _, bad := range []string{"x", string(id), all[3].ID[:40]} {
			var e *api.Error
			if err := c.Nodes[0].Events(t.Context(), api.EventRequest{After: bad}, func(string) {}, nil); !errors.As(err, &e) || e.Code != "bad_event_id" {
				t.Errorf("%q: %v", bad, err)
			}
		}
	})
}

// A client's event stream survives the loss of its node.
func TestClientEvents(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		cl := c.ClientOf(c.Nodes...)
		enough := errors.New("enough")
		seen := map[string]int{}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		for range 5 {
			c.Nodes[1].MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
		}
		err := cl.Events(ctx, "start", func(ev api.Event) error {
			if ev.Record.Verb != "submit" {
				return nil
			}
			if seen[ev.Record.TaskID]++; len(seen) == 5 {
				c.Nodes[0].Stop()
				for range 5 {
					c.Nodes[1].MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
				}
			}
			if len(seen) == 10 {
				return enough
			}
			return nil
		})
		if !errors.Is(err, enough) {
			t.Fatalf("%d events: %v", len(seen), err)
		}
		for id, n := range seen {
			if n != 1 {
				t.Errorf("%s came %d times", id, n)
			}
		}
	})
}

// A stream sends its starting position immediately, so that a client without any event can resume
// on another node without a gap.
func TestEventsSendStartPosition(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, "GET", c.Nodes[0].URL+"/v1/events", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := c.HTTP("").Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		id := ""
		for lines := bufio.NewScanner(resp.Body); id == "" && lines.Scan(); {
			id, _ = strings.CutPrefix(lines.Text(), "id: ")
			if strings.HasPrefix(id, ":") {
				id = ""
			}
		}
		want := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
		enough := errors.New("enough")
		err = c.ClientOf(c.Nodes[1], c.Nodes[2]).Events(ctx, id, func(ev api.Event) error {
			if ev.Record.Verb == "submit" && ev.Record.TaskID == want {
				return enough
			}
			return nil
		})
		if id == "" || !errors.Is(err, enough) {
			t.Errorf("from %q: %v", id, err)
		}
	})
}

func TestOnlyAuditorsGetValues(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		delivered := make(chan []byte, 1)
		url, _ := c.Mock(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			delivered <- body
		}))
		c.Register("w1", "vet:go")
		_, err1 := c.Admin.PutWebhook(t.Context(), api.NewWebhook{Name: "mock", URL: url, Events: []string{"agent_permit"}})
		_, err2 := c.Admin.PermitCapabilities(t.Context(), "w1", api.CapabilityChange{Capabilities: []string{"vet:go"}})
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		select {
		case body := <-delivered:
			if !bytes.Contains(body, []byte("permit/w1")) || bytes.Contains(body, []byte(`"new"`)) {
				t.Errorf("the webhook got %s", body)
			}
		case <-ctx.Done():
			t.Fatal("the webhook was not called")
		}
		for _, role := range []string{api.RoleViewer, api.RoleAuditor} {
			var last api.Record
			err := c.ClientIn("", role, role).Events(ctx, "start", func(ev api.Event) error {
				if last = ev.Record; last.Verb == "agent_permit" {
					return errors.New("enough")
				}
				return nil
			})
			if last.Object != "permit/w1" || (last.New != "") != (role == api.RoleAuditor) {
				t.Errorf("the %s got %+v: %v", role, last, err)
			}
		}
	})
}
