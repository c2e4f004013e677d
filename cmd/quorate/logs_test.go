package main

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// Log chunks are reassembled into lines, with terminal control sequences removed or escaped.
func TestLogLines(t *testing.T) {
	var out, errw bytes.Buffer
	p := logPrinter{con: console{out: &out, err: &errw}}
	for _, a := range []api.AttemptLog{
		{AgentID: "a", Epoch: 1, Text: "one\ntw"}, {AgentID: "a", Epoch: 1, Offset: 6, Text: "o\n\n10%\r20%\r\nred: \x1b[1;31mno\x1b[0m\tend\n\x1b]0;title\a\n"},
		{AgentID: "a", Epoch: 1, Offset: 100, Text: "half"}, {AgentID: "b", Epoch: 2, Offset: 7, Text: "again"},
	} {
		if err := p.print([]api.AttemptLog{a}); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.flush(); err != nil {
		t.Fatal(err)
	}
	if want := "one\ntwo\n\n20%\nred: no    end\n\\x1b]0;title\\x07\nhalf\nagain\n"; out.String() != want {
		t.Errorf("%q, want %q", out.String(), want)
	}
	if want := "a, epoch 1:\n(48 bytes dropped)\nb, epoch 2:\n(7 bytes dropped)\n"; errw.String() != want {
		t.Errorf("%q, want %q", errw.String(), want)
	}
}
