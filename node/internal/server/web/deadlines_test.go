package web

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// overHTTP2 serves f to a client that speaks HTTP/2 without TLS.
func overHTTP2(t *testing.T, f backend, cfg Config) (url string, c *http.Client) {
	t.Helper()
	p := new(http.Protocols)
	p.SetHTTP1(true)
	p.SetUnencryptedHTTP2(true)
	s := httptest.NewUnstartedServer(newHandler(f, cfg))
	s.Config.Protocols = p
	s.Start()
	t.Cleanup(s.Close)
	only := new(http.Protocols)
	only.SetUnencryptedHTTP2(true)
	tr := &http.Transport{Protocols: only}
	t.Cleanup(tr.CloseIdleConnections)
	return s.URL, &http.Client{Transport: tr}
}

// seldomEvents emits one event after each pause.
type seldomEvents struct {
	fake
	pause time.Duration
}

func (f *seldomEvents) Events(ctx context.Context, _ api.EventRequest, ready func(string), fn func(api.Event) error) error {
	ready("0")
	for i := range 3 {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(f.pause): // the pause itself is under test
		}
		if err := fn(api.Event{ID: fmt.Sprint(i + 1), Record: api.Record{Verb: "submit"}}); err != nil {
			return err
		}
	}
	return nil
}

// An HTTP/2 response may pause for longer than the write timeout. This covers event streams, sparse
// exports and slow bulk submits.
func TestPausesOverHTTP2(t *testing.T) {
	const timeout = 100 * time.Millisecond
	f := &seldomEvents{pause: 3 * timeout}
	f.export = func(fn func(api.Record) error) error {
		for i := range 40 { // 16 KiB per record overflows the buffer
			if err := fn(api.Record{Seq: uint64(i), Detail: strings.Repeat("x", 16<<10)}); err != nil {
				return err
			}
			if i == 20 {
				time.Sleep(f.pause) // the pause itself is under test
			}
		}
		return nil
	}
	url, c := overHTTP2(t, f, Config{WriteTimeout: timeout})
	for path, lines := range map[string]int{"/v1/events": 3, "/v1/audit/export?verb=submit": 40} {
		resp, err := c.Get(url + path)
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if n := strings.Count(string(b), `"seq":`); err != nil || n != lines || resp.ProtoMajor != 2 {
			t.Errorf("%s: %d records, want %d: %v", path, n, lines, err)
		}
	}

	in, out := io.Pipe()
	go func() {
		for i := range 2*ndjsonChunk + 1 {
			if i%ndjsonChunk == 0 {
				time.Sleep(f.pause) // the pause itself is under test
			}
			_, _ = io.WriteString(out, line(i))
		}
		out.Close()
	}()
	resp, err := c.Post(url+"/v1/tasks", "application/x-ndjson", in)
	if err != nil {
		t.Fatal(err)
	}
	if n := countLines(t, resp.Body); n != 2*ndjsonChunk+1 {
		t.Errorf("%d verdicts", n)
	}
}

// An HTTP/2 client that never reads the response still times out.
func TestNeverReadOverHTTP2(t *testing.T) {
	f := &torrent{over: make(chan error, 1)}
	url, c := overHTTP2(t, f, Config{WriteTimeout: 300 * time.Millisecond})
	resp, err := c.Get(url + "/v1/events")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := bufio.NewReader(resp.Body).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-f.over:
		if errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	case <-time.After(60 * time.Second):
		t.Fatal("it is waited for without an end")
	}
}

// A request with "Prefer: wait" gets a response within that time. Long polls and streams have no
// deadline unless they set one.
func TestPreferWait(t *testing.T) {
	f := &fake{task: func(ctx context.Context, id string) (api.Task, error) {
		if id == "slow" {
			<-ctx.Done()
		}
		return api.Task{TaskID: id}, ctx.Err()
	}}
	h := newHandler(f, Config{})
	if e := problemOf(t, do(h, "GET", "/v1/tasks/slow", "", "Prefer", "wait=1")); e.Code != "no_answer_in_time" || e.Retry != api.RetrySameKey {
		t.Errorf("%+v", e)
	}
	if e := problemOf(t, do(h, "POST", "/v1/tasks", `{"action":"slow","target":"go"}`, "Prefer", "wait=1")); e.Code != "no_answer_in_time" {
		t.Errorf("a submit: %+v", e)
	}
	for _, prefer := range []string{"wait=1", "wait=x", "respond-async", ""} {
		if w := do(h, "GET", "/v1/tasks/t", "", "Prefer", prefer); w.Code != 200 {
			t.Errorf("%q: %d", prefer, w.Code)
		}
	}
}
