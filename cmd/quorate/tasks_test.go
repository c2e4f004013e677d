package main

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestTaskShowsItsWholeResultOnOneLine(t *testing.T) {
	words := strings.Repeat("two  spaces", 100)
	task := api.Task{Result: []byte("{\n  \"text\": \"" + words + "\"\n}")}
	var out strings.Builder
	err := showTask(console{out: &out}, task, nil, false)
	want := "\nresult      { \"text\": \"" + words + "\" }\n"
	if err != nil || !strings.HasSuffix(out.String(), want) {
		t.Errorf("got error %v and %q, want the suffix %q", err, &out, want)
	}
}
