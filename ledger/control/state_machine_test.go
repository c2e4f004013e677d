package control

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// checkClone checks that a clone has the state of c, and that commands on it leave c unchanged.
func checkClone(t *testing.T, c *Control) {
	t.Helper()
	before, d := c.Digest(), c.Clone()
	if d.Digest() != before || d.Format() != c.Format() {
		t.Fatal("the clone differs from the original")
	}
	at := shard.At{Index: c.index + 1}
	for _, b := range d.Budgets() {
		d.Apply(at, (&BudgetRemove{Name: b.Name}).Append(nil), nil)
	}
	d.Apply(at, (&PackPut{Name: "clone@1", Text: []byte("text")}).Append(nil), nil)
	if d.Digest() == before || c.Digest() != before {
		t.Fatal("a command must change the clone, and only the clone")
	}
}
