package backup_test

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
	d := backup.NewDoubts(survey, nil)
	if len(d.Tasks) != backup.MaxDoubts || d.Total != backup.MaxDoubts+1 || !strings.Contains(d.Tasks[0].Consequence(), "verified before it runs") {
		t.Errorf("%d of %d tasks are listed, the first as %+v", len(d.Tasks), d.Total, d.Tasks[0])
	}
}
