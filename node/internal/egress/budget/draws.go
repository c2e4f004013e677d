package budget

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
)

// Until the control shard has ledger format 3, calls are not charged to accounts. A node draws its share,
// which counts as spent, and pays for an overdraft with its next draw.

// asDraws returns the batch as commands of format 2: the calls, then one draw for each share.
func (b *batch) asDraws() []ledger.Command {
	list := []ledger.Command{&control.CallsMade{Node: b.Node, Number: b.Number, Calls: b.Calls}}
	for i, u := range b.Updates {
		r := b.resizes[i]
		list = append(list, &control.BudgetDraw{Node: b.Node, Number: b.Number, Budget: u.Budget, Of: u.Of, Meter: u.Meter, Window: u.Window,
			More: uint64(r.need + r.spare), Back: uint64(r.back)})
	}
	return list
}
