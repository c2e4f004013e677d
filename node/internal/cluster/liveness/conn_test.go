package liveness

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyACloseOnAHealthyLinkCounts(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		interval time.Duration
		pauses   []time.Duration // before each byte, and last before the close
		silent   bool
	}{
		"regular keepalives":        {4 * s, []time.Duration{4 * s, 4 * s, 4 * s}, false},
		"close after silence":       {4 * s, []time.Duration{4 * s, 5 * s}, true},
		"held data, then the close": {4 * s, []time.Duration{4 * s, 11 * s, 0, 0}, true},
		"recovered long before":     {4 * s, []time.Duration{11 * s, 4 * s, 4 * s, s}, false},
		"no keepalives":             {0, []time.Duration{time.Hour, time.Hour}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				near, far := net.Pipe()
				conn := &Conn{Conn: near, origin: time.Now()}
				conn.Expect(c.interval)
				go func() {
					defer far.Close()
					for i, pause := range c.pauses {
						if time.Sleep(pause); i < len(c.pauses)-1 { // virtual time
							_, _ = far.Write([]byte{0})
						}
					}
				}()
				_, _ = io.Copy(io.Discard, conn)
				time.Sleep(time.Minute) // virtual time; the result must not depend on when it is read
				if conn.Silent() != c.silent {
					t.Errorf("Silent() = %t", conn.Silent())
				}
			})
		})
	}
}
