package rules

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// Reused is a request whose idempotency key is already used by another task, which the ID field identifies.
type Reused struct {
	Asked
	ID ledger.TaskID
}

// ReusedKey appends a batch's i-th request to list if e reports a reused idempotency key. If cmd is nil,
// ReusedKey takes the command from r.Asked.
func (r *Rulings) ReusedKey(list []Reused, i int, cmd ledger.Command, e *api.Error) []Reused {
	if e == nil || e.Code != ledger.KeyReused.String() {
		return list
	}
	for _, x := range r.Asked {
		if cmd == nil && x.I == i {
			cmd = x.Cmd
		}
	}
	if id, err := ledger.ParseTaskID(e.Task); err == nil && cmd != nil {
		list = append(list, Reused{Asked{i, cmd}, id})
	}
	return list
}
