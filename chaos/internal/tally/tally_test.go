package tally

import (
	"maps"
	"testing"
)

func TestSumKeepsUncheckedRules(t *testing.T) {
	first := New("orders", "effect", "key")
	first.Checked("effect")
	second := New("orders", "effect")
	second.Add("effect", 2)
	other := New("promise", "effect")
	got := Sum(first.Counts(), second.Counts(), other.Counts())
	want := map[string]int{"orders/effect": 3, "orders/key": 0, "promise/effect": 0}
	if !maps.Equal(got, want) {
		t.Errorf("the sum is %v, want %v", got, want)
	}
}

func TestUndeclaredRulePanics(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("an undeclared rule was counted, want a panic")
		}
	}()
	New("orders", "effect").Checked("efect")
}
