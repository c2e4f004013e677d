package audit

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
)

func TestProvenanceInRecords(t *testing.T) {
	p := ledger.Provenance{Ancestors: []ledger.TaskID{ledger.NewTaskID(1, 1, 1)}, Requesters: []string{"Ann@example.com", "bob"}, Tokens: []string{"02"},
		Creators: []string{"carl"}, Sponsors: []string{"dora"}, Classes: []string{"personal"}}
	r := &ledger.Record{Verb: ledger.VerbSubmit, TimeMillis: 1, Agent: "w1", Actor: "eve", Approver: "fay", Token: "01", Object: "fleet/uk", Old: "{}", New: `{"a`, Provenance: string(p.Encode())}
	listed := renderRecord(r, r.Append(nil))
	var exported api.Record
	if err := json.Unmarshal(proof.AppendLine(nil, listed.Bytes, r), &exported); err != nil || !reflect.DeepEqual(listed, exported) {
		t.Errorf("listed %+v, exported %+v: %v", listed, exported, err)
	}
	for person, want := range map[string]bool{"ann": true, "bob": true, "carl": true, "dora": true, "eve": true, "fay": true, "an": false, "w1": false} {
		if selects(&api.AuditFilter{Person: person}, &listed) != want {
			t.Errorf("person %s: want %v", person, want)
		}
	}
}
