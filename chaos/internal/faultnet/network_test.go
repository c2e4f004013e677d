package faultnet

import (
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCutHoldsDataAndCloseInOneDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(nil)
		defer n.Close()
		send := func(from, to string) net.Conn {
			sender, in := net.Pipe()
			out, receiver := net.Pipe()
			go n.pump(out, in, from, to)
			_, _ = io.WriteString(sender, "data")
			sender.Close()
			return receiver
		}
		expect := func(c net.Conn, want string, wantErr error) {
			t.Helper()
			_ = c.SetReadDeadline(time.Now().Add(time.Hour))
			if got, err := io.ReadAll(c); string(got) != want || !errors.Is(err, wantErr) {
				t.Errorf("read %q, %v; want %q, %v", got, err, want, wantErr)
			}
		}
		healLink, healHost := n.Cut("a", "b"), n.Cut("a", Any)
		held := send("a", "b")
		expect(send("b", "a"), "data", nil)
		healLink()
		expect(held, "", os.ErrDeadlineExceeded)
		healHost()
		expect(held, "data", nil)
	})
}

func TestThrottleIsSharedAndSparesClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(nil)
		defer n.Close()
		n.proxied = map[string]bool{"a": true, "b": true, "c": true}
		transfer := func(receivers ...string) time.Duration {
			began := time.Now()
			var wg sync.WaitGroup
			for _, to := range receivers {
				out, receiver := net.Pipe()
				wg.Go(func() { n.send(out, make([]byte, 100_000), "a", to) })
				wg.Go(func() { _, _ = io.CopyN(io.Discard, receiver, 100_000) })
			}
			wg.Wait()
			return time.Since(began)
		}
		heal := n.Throttle("a", 10_000)
		if peers, client := transfer("b", "c"), transfer("client"); peers != 20*time.Second || client != 0 {
			t.Errorf("two peers took %v, a client %v", peers, client)
		}
		if heal(); transfer("b") != 0 {
			t.Error("the link is still throttled")
		}
	})
}

func TestSocketOwner(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc") // only Linux has it
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	out, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	in, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if got := new(socketOwners).of(in, func() map[int]string { return map[int]string{os.Getpid(): "test"} }); got != "test" {
		t.Errorf("the owner is %q", got)
	}
}
