package harness

import (
	"io"
	"net"
	"runtime"
	"testing"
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
