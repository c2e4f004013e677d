//go:build integration

package clustertest_test

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/linkwire"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// randomText returns a JSON string of about size bytes, which compresses to three quarters.
func randomText(size int) string {
	random := make([]byte, size*3/4)
	rand.Read(random)
	return `"` + base64.StdEncoding.EncodeToString(random) + `"`
}

// thin limits the line in both directions, with unbounded buffers. It returns a function that counts the bytes from now on.
func (l *linked) thin(bitsPerSecond int) (sent func() int) {
	hub := l.hub.Nodes[0].Host
	l.uplink.SetUplink(bitsPerSecond)
	hub.SetUplink(bitsPerSecond)
	before := l.uplink.Sent() + hub.Sent()
	return func() int { return l.uplink.Sent() + hub.Sent() - before }
}

// submitSeries submits tasks whose keys count from 0, further apart than one task can overtake another.
func (w way) submitSeries(count, inputBytes int) {
	for i := range count {
		s := w.spec(w.plain, fmt.Sprint(i))
		s.Input = []byte(randomText(inputBytes * (i % 4)))
		w.origin.Submit(s)
		w.origin.Advance(150 * time.Millisecond)
	}
}

func (w way) expectSeries(count int) {
	w.t.Helper()
	for i := range count {
		l := w.work(w.plain)
		if l.IdempotencyKey != fmt.Sprint(i) {
			w.t.Fatalf("task %s started in place %d, want the order of submission", l.IdempotencyKey, i)
		}
		w.complete(l, `1`)
	}
	w.expectDone()
}

func TestLinkKeepsOrderAcrossShardLeaders(t *testing.T) {
	const backlog = 60 // three batches
	for name, wayOf := range map[string]func(*linked) way{"down": (*linked).down, "up": (*linked).up} {
		t.Run(name, func(t *testing.T) {
			runLinked(t, nodetest.Options{Shards: 4}, func(_ *testing.T, l *linked) {
				l.check(l.stop())
				for shard := range uint32(4) {
					l.hub.TransferLeader(shard+1, l.hub.Nodes[shard%3])
				}
				w := wayOf(l)
				w.submitSeries(backlog, 10)
				l.start()
				w.expectSeries(backlog)
			})
		})
	}
}

func TestLinkKeepsOrderAcrossInterruptions(t *testing.T) {
	const backlog = 50
	eachWay(t, func(_ *testing.T, w way) {
		w.check(w.stop())
		w.submitSeries(backlog, 5000) // some cross in parts
		w.thin(64_000)
		for range 2 {
			w.start()
			w.hub.Advance(5 * time.Second)
			w.uplink.CloseConns()
			w.hub.Advance(5 * time.Second)
			w.check(w.stop())
		}
		w.start()
		w.expectSeries(backlog)
	})
}

func TestLinkRefillsAFullWindowAtOnce(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		const beyond = 3
		w := l.up()
		w.origin.Nodes[0].MustSubmitMany(api.MaxLinkHeld+beyond, w.spec(w.plain, ""))
		w.awaitCount(api.MaxLinkHeld, "running")
		for want := beyond - 1; want >= 0; want-- {
			w.hub.Advance(1500 * time.Millisecond)
			w.complete(w.work(w.plain), `1`)
			w.hub.Advance(200 * time.Millisecond)
			if waiting := w.count("ready"); waiting != want {
				t.Fatalf("%d tasks wait 200 ms after a copy has completed, want %d", waiting, want)
			}
		}
	})
}

func TestLinkCompressesBacklog(t *testing.T) {
	const backlog, limit = 500, 400
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		w := l.up()
		specs := make([]api.TaskSpec, backlog)
		for i := range specs {
			specs[i] = w.spec(w.plain, fmt.Sprint("sale-", i))
			specs[i].Input = []byte(randomText(128))
		}
		sent, commits := l.thin(0), commitsOf(l.hub)
		l.check(nodetest.Err(l.site.Admin.SubmitBatch(t.Context(), specs)))
		l.hub.Advance(3 * time.Second)
		if each := sent() / backlog; each > limit {
			t.Errorf("copying an upload took %d bytes, want at most %d", each, limit)
		}
		if got := commitsOf(l.hub) - commits; got > backlog/5 {
			t.Errorf("copying %d uploads took %d log entries, want at most %d", backlog, got, backlog/5)
		}
		w.awaitCopy(specs[backlog-1].IdempotencyKey)
	})
}

// expectOvertaking runs a critical task while a large payload is crossing.
func (w way) expectOvertaking(key string) {
	w.t.Helper()
	const limit = 15 * time.Second
	w.hub.Advance(5 * time.Second)
	s := w.spec(w.plain, key)
	s.Priority = "critical"
	id, began := w.origin.Submit(s), time.Now()
	l := w.work(w.plain)
	if waited := time.Since(began); l.IdempotencyKey != key || waited > limit {
		w.t.Fatalf("task %s started after %v, want %s within %v", l.IdempotencyKey, waited, key, limit)
	}
	w.complete(l, `1`)
	w.expectResult(id, `1`)
}

func TestLinkSendsPayloadOnceOnThinLine(t *testing.T) {
	const (
		size        = 240_000
		compressed  = size * 3 / 4 // the least that a transfer from the start can take
		interruptAt = 200_000      // about two thirds of a transfer, with headers and the link's other requests
	)
	eachWay(t, func(t *testing.T, w way) {
		cross := func(what string) {
			sent := w.thin(32_000)
			w.expectOvertaking("alarm-" + what)
			w.hub.Eventually("most of the "+what, func() error {
				if sent() < interruptAt {
					return fmt.Errorf("only %d bytes have crossed", sent())
				}
				return nil
			})
			w.uplink.CloseConns() // the payload continues where it was
			w.hub.Advance(time.Minute)
			if rest := sent() - interruptAt; rest >= compressed {
				t.Errorf("the rest of the %s took %d bytes, want less than its compressed size of %d", what, rest, compressed)
			}
		}
		w.thin(32_000)
		s := w.spec(w.plain, "large")
		s.Input = []byte(randomText(size))
		s.Context = []byte(`{"text":"` + strings.Repeat("€", 4000) + `"}`)
		id := w.origin.Submit(s)
		cross("input")
		l := w.work(w.plain)
		if string(l.Input) != string(s.Input) || string(l.Context) != string(s.Context) {
			t.Fatalf("the copy has %d bytes of input and %d of context, want those of its original", len(l.Input), len(l.Context))
		}
		result := randomText(size)
		w.complete(l, result)
		cross("result")
		if got := w.expectState(id, "completed").Result; string(got) != result {
			t.Fatalf("the original has a result of %d bytes, want that of its copy", len(got))
		}
	})
}

func TestLinkTakesCriticalUploadBehindLargeBacklog(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(_ *testing.T, l *linked) {
		w := l.up()
		w.thin(32_000)
		for i := range 24 { // more than the link keeps in memory
			s := w.spec(w.plain, fmt.Sprint(i))
			s.Input = []byte(randomText(240_000))
			w.origin.Submit(s)
			w.origin.Advance(100 * time.Millisecond)
		}
		w.expectOvertaking("alarm")
	})
}

func TestLinkSendsPayloadOnceToHubWithoutParts(t *testing.T) {
	const size = 400_000 // longer than a poll
	runLinked(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.Format6 }}, func(t *testing.T, l *linked) {
		w := l.up()
		sent := w.thin(32_000)
		s := w.spec(w.plain, "large")
		s.Input = []byte(randomText(size))
		w.origin.Submit(s)
		w.hub.Advance(3 * time.Minute)
		if sent() > size*3/2 {
			t.Errorf("an input of %d bytes took %d, want it to cross once", size, sent())
		}
		w.work(w.plain)
	})
}

func TestLinkRejectsBadEncodings(t *testing.T) {
	runLinked(t, nodetest.Options{Nodes: 1}, func(t *testing.T, l *linked) {
		for body, want := range map[string]int{
			string(linkwire.Compress(make([]byte, 8<<20))): http.StatusRequestEntityTooLarge,
			`{"site":"not compressed"}`:                    http.StatusBadRequest,
		} {
			status, response := l.hub.Nodes[0].Fetch("POST", "/v1/links/compare", l.file.Token, body, "Content-Encoding", "gzip")
			if status != want {
				t.Errorf("a body of %d bytes got %d %s, want %d", len(body), status, response, want)
			}
		}
		ref := api.LinkPayloadRefOf([]byte(`{}`))
		local := l.site.Submit(api.TaskSpec{Action: "local", Target: "it"})
		for _, c := range []struct {
			code string
			in   api.LinkExchange
		}{
			{"invalid_site", api.LinkExchange{Fetch: []string{local}, MaxKiB: 257}},
			{"invalid_site", api.LinkExchange{Download: make([]api.LinkDownload, 2)}},
			{"invalid_site", api.LinkExchange{Upload: []api.LinkUpload{{LinkPayloadRef: api.LinkPayloadRef{Digest: ref.Digest, Bytes: 1 << 30}}}}},
			{"task_not_found", api.LinkExchange{Download: []api.LinkDownload{{TaskID: local}}}},
			{"task_not_found", api.LinkExchange{Download: []api.LinkDownload{{TaskID: local, Carrier: true}}}},
		} {
			c.in.Site = shop
			out, err := l.site.Admin.LinkExchange(t.Context(), c.in)
			if err == nil && out.Results[0].Error != nil {
				err = out.Results[0].Error
			}
			l.site.ExpectCode(c.code, err)
		}
	})
}
