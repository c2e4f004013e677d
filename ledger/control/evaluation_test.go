package control

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
)

func TestEvaluationsHaveTheirOwnEvidence(t *testing.T) {
	var list []Evidence
	add := func(capability string, kind ResultKind) {
		list = AddResults(list, capability, "1", Results{Kind: kind, Millis: 1000, N: 1})
	}
	add("a:b", ResultBad|ResultInEvaluation)
	add("a:b", ResultGood|ResultInEvaluation)
	add("a:b", ResultGood)
	add("a:b", ResultCorrectWithdrawn|ResultInEvaluation)
	if len(list) != 2 || list[0].Good != 0 || list[0].Bad != ResultWeight || list[1].Good != ResultWeight {
		t.Fatalf("got %+v, want one bad verdict and one good live result", list)
	}
	stored := Tally{Agent: "ada", Evidence: list}
	var read Tally
	read.read(new(wire.NewReader(stored.append(nil))))
	if !reflect.DeepEqual(read, stored) {
		t.Errorf("the row decodes as %+v, want %+v", read, stored)
	}
	for i := range 2 * MaxEvidence {
		add(fmt.Sprint("case:", i), ResultBad|ResultInEvaluation)
	}
	add("a:c", ResultGood)
	if len(list) != MaxEvidence || findEvidence(list, "a:b", "1") < 0 || findEvidence(list, "a:c", "1") < 0 {
		t.Errorf("got %d entries, want %d with both live ones", len(list), MaxEvidence)
	}
}
