package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/backup"
)

func TestDoubtsAreBounded(t *testing.T) {
	tasks, survey := ledger.NewTasks(1, nil, func([]byte) {}), ledger.NewSurvey()
	for i := range uint64(backup.MaxDoubts + 1) {
		d := ledger.Declare{ID: ledger.NewTaskID(1, 1, i), Terms: ledger.Terms{Verify: ledger.Hook{Action: "find", Target: "bank"}},
			Spec: ledger.Spec{Fleet: "web", Action: "pay", Target: "bank", Guarantee: ledger.ExactlyOnce, Key: fmt.Sprint(i), LeaseMillis: 1}}
		tasks.Apply(ledger.At{Index: 1}, d.Append(nil), nil)
	}
	rows, _, _ := tasks.Freeze()
	for _, row := range rows {
		if err := survey.Add(row.Key, row.Value); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	d := backup.NewDoubts(survey, nil)
	printDoubts(console{out: &out}, d)
	if text := out.String(); len(d.Tasks) != backup.MaxDoubts || strings.Count(text, "verified before it runs") != printedDoubts ||
		!strings.Contains(text, "restore: 10001") {
		t.Errorf("%d tasks are listed, as:\n%s", len(d.Tasks), text)
	}
}
