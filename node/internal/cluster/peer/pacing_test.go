package peer

import (
	"context"
	"errors"
	"io"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest/memnet"
)

// withLink runs f in virtual time, on two nodes with the given uplinks and a round trip of 50 ms.
func withLink(t *testing.T, bitsPerSecond int, f func(t *testing.T, a, b *testNode)) {
	emptyPools() // a pooled channel must not cross the bubble's boundary
	defer emptyPools()
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		network.SetLatency(25 * time.Millisecond)
		a, b := pair(t, func(c *Config) {
			h := network.NewHost()
			h.SetUplink(bitsPerSecond)
			c.Listener, _ = h.Listen("tcp", ":7701")
			c.Dial = h.Dial
		})
		time.Sleep(3 * time.Second) // virtual time: offers and the first pings
		f(t, a, b)
	})
}

// emptyPools clears every sync.Pool, which takes two collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

func wantWithin(t *testing.T, what string, began time.Time, limit time.Duration) {
	t.Helper()
	if took := time.Since(began); took > limit {
		t.Errorf("%s took %v, limit %v", what, took, limit)
	}
}

func TestSmallFramesOvertakeALargeEntry(t *testing.T) {
	withLink(t, 1e6, func(t *testing.T, a, b *testNode) {
		entry, began := randomBytes(1<<20), time.Now()
		a.Send(2, 1, entry)
		a.Send(2, 1, []byte("next entry"))
		for range 10 {
			sent := time.Now()
			a.QueueUrgent(2, 1, []byte("heartbeat"))
			a.Send(2, 0, []byte("other shard"))
			b.want(t, event{"raft", 1, 1, "heartbeat"})
			b.want(t, event{"raft", 1, 0, "other shard"})
			_, err := b.Call(t.Context(), 1, 7, nil)
			wantErr(t, err, nil)
			wantWithin(t, "a heartbeat and then a call", sent, 700*time.Millisecond)
		}
		b.want(t, event{"raft", 1, 1, string(entry)})
		b.want(t, event{"raft", 1, 1, "next entry"})
		wantWithin(t, "the entry", began, 9500*time.Millisecond) // 8.8 s at full speed
		if rtt, _ := a.RoundTrip(1, 2); rtt > 60*time.Millisecond {
			t.Errorf("the transfer raised the round-trip time to %v", rtt)
		}
	})
}

func TestHeartbeatsOvertakeAFloodInOrder(t *testing.T) {
	withLink(t, 1e6, func(t *testing.T, a, b *testNode) {
		data, began := randomBytes(3*smallFrame), time.Now()
		size := func(i int) int { return []int{10, 4000, 100, len(data), 8000}[i%5] }
		for i := range 100 {
			a.Send(2, 1, data[:size(i)])
		}
		a.QueueUrgent(2, 1, nil)
		a.Flush()
		for i := 0; i < 100; {
			if e := <-b.events; e.body == "" {
				wantWithin(t, "the heartbeat", began, 300*time.Millisecond)
			} else if i++; e.body != string(data[:size(i-1)]) {
				t.Fatalf("message %d has %d bytes", i, len(e.body))
			}
		}
		b.none(t)
	})
}

func TestWindowOpensOnAFastLink(t *testing.T) {
	withLink(t, 0, func(t *testing.T, a, b *testNode) {
		entry, began := randomBytes(8<<20), time.Now()
		a.Send(2, 1, entry)
		b.want(t, event{"raft", 1, 1, string(entry)})
		wantWithin(t, "the entry", began, 20*50*time.Millisecond)
	})
}

func TestSnapshotLeavesRoomForHeartbeats(t *testing.T) {
	withLink(t, 1e6, func(t *testing.T, a, b *testNode) {
		done, began := make(chan error), time.Now()
		go func() {
			done <- a.SendSnapshot(t.Context(), 2, func(w io.Writer) error { _, err := w.Write(randomBytes(1 << 20)); return err })
		}()
		for range 30 {
			sent := time.Now()
			_, err := a.Call(t.Context(), 2, 7, nil)
			wantErr(t, err, nil)
			wantWithin(t, "a call", sent, 400*time.Millisecond)
		}
		wantErr(t, <-done, nil)
		wantWithin(t, "the snapshot", began, 10*time.Second)
	})
}

func TestSaturationExtendsTimeoutsUpToALimit(t *testing.T) {
	withLink(t, 1e6, func(t *testing.T, a, b *testNode) {
		ctx, cancel := a.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := a.CallWithin(ctx, time.Second, 2, 7, randomBytes(512<<10)) // the response is as large
		wantErr(t, err, nil)
		child, cancel := context.WithCancel(ctx)
		defer cancel()
		began := time.Now()
		<-child.Done()
		wantErr(t, child.Err(), context.DeadlineExceeded)
		wantWithin(t, "the timeout on an idle link", began, time.Second)

		began = time.Now()
		_, err = a.CallWithin(t.Context(), time.Second, 2, 7, randomBytes(15<<20))
		wantErr(t, err, ErrCallLost)
		if took := time.Since(began); took != time.Second+MaxTransferWait {
			t.Errorf("the call timed out after %v", took)
		}
	})
}

// A released peer sends no offer, and closes the connection on any frame type that it does not know.
func TestPeerWithoutOfferGetsReleasedFrames(t *testing.T) {
	withLink(t, 0, func(t *testing.T, a, b *testNode) {
		wantErr(t, a.Close(), nil)
		b.want(t, event{what: "down", from: 1})
		nc, err := b.cfg.Dial(t.Context(), "tcp", b.addr())
		wantErr(t, err, nil)
		defer nc.Close()
		fr, _, err := clientHandshake(nc, a.hello(forPeer, 2), 2<<20)
		wantErr(t, err, nil)
		b.want(t, event{what: "up", from: 1})
		b.Send(1, 1, randomBytes(1<<20))
		for f := (frame{}); f.typ != typeRaft; {
			if err := fr.next(&f); err != nil || f.typ > typeAnswer {
				t.Fatalf("frame of type %d, error %v", f.typ, err)
			}
		}
	})
}

func TestInvalidPartsAreRejected(t *testing.T) {
	whole := appendFrame(nil, &frame{typ: typeRaft, body: []byte("entry")})
	for name, body := range map[string][]byte{"empty": nil, "truncated": whole[:12], "trailing": append(whole, 0), "too large": make([]byte, 200)} {
		complete, err := new(assembly).add(&frame{typ: typePart, kind: lastPart, body: body}, 100)
		if complete || !isViolation(err) || errors.Is(err, errFrameLarge) != (name == "too large") {
			t.Errorf("%s: complete %v, error %v", name, complete, err)
		}
	}
}
