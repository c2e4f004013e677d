package harness

import (
	"io"
	"net"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestProxyCountsBothDirections(t *testing.T) {
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer echo.Close()
	go func() {
		if conn, err := echo.Accept(); err == nil {
			_, _ = io.Copy(conn, conn)
			conn.Close()
		}
	}()
	p, err := NewProxy([]string{echo.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	got, err := p.During(func() error {
		defer p.Close() // a closed connection still counts
		conn, err := net.Dial("tcp", p.Addrs[0])
		if err != nil {
			return err
		}
		defer conn.Close()
		message := make([]byte, 1000)
		if _, err := conn.Write(message); err != nil {
			return err
		}
		_, err = io.ReadFull(conn, message)
		return err
	})
	if err != nil || got.Bytes != 2000 || got.Connections != 1 {
		t.Errorf("got %+v, %v; want 2000 bytes on 1 connection", got, err)
	}
	if runtime.GOOS == "linux" && got.Segments < 3 {
		t.Errorf("got %d segments, want at least the handshake and one each way", got.Segments)
	}
}

func TestConnectionsShareTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var thin line
		thin.bitsPerSecond.Store(64_000)
		began := time.Now()
		var writers sync.WaitGroup
		for range 2 {
			writers.Go(func() { _, _ = lineWriter{io.Discard, &thin, func(int) {}}.Write(make([]byte, 40_000)) })
		}
		writers.Wait()
		if took := time.Since(began); took != 10*time.Second {
			t.Errorf("80,000 bytes at 64 kbit/s took %v, want 10s", took)
		}
	})
}
