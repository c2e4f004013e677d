package proof

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// TestLineEnds checks that an export converted to CRLF verifies, and that one with mixed line
// endings does not.
func TestLineEnds(t *testing.T) {
	c, logs := twoShardLogs(t)
	good := export(c, logs...)
	if rep, err := Verify(bytes.NewReader(good), c); err != nil || rep.CRLF {
		t.Fatalf("%+v, %v", rep, err)
	}
	crlf := bytes.ReplaceAll(good, []byte("\n"), []byte("\r\n"))
	rep, err := Verify(bytes.NewReader(crlf), c)
	if err != nil || !rep.CRLF || rep.Records == 0 {
		t.Fatalf("%+v, %v", rep, err)
	}
	lines := bytes.Count(good, []byte("\n"))
	for _, n := range []int{1, 2, lines - 1} {
		var f *Fault
		for _, b := range [][]byte{bytes.Replace(good, []byte("\n"), []byte("\r\n"), n), bytes.Replace(crlf, []byte("\r\n"), []byte("\n"), n)} {
			if _, err := Verify(bytes.NewReader(b), c); !errors.As(err, &f) || f.Line != n+1 || !strings.Contains(f.Reason, "mixes LF and CR LF") {
				t.Errorf("%d of %d lines: %v", n, lines, err)
			}
		}
	}
	if _, err := Verify(strings.NewReader(strings.Replace(string(crlf), "\r\n", "\r\r\n", 1)), c); err == nil {
		t.Error("a line with two carriage returns was accepted")
	}
	a := newSigner(t, "n1", 1)
	if _, err := Open(bytes.ReplaceAll(sign(t, c, a), []byte("\n"), []byte("\r\n")), []string{a.key + "\r"}, 1); err != nil {
		t.Errorf("a checkpoint with CR LF: %v", err)
	}
}
