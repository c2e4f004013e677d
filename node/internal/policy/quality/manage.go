package quality

import (
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

var _ = ops.Manage(Ops, ops.Kind[api.NamedGate]{
	Name: "gate", Order: ops.OrderMiddle, Key: []string{"name"}, ReadOnly: []string{"put_at"},
	List: ops.Listed("list_gates", func(l api.GateList) []api.NamedGate { return l.Gates }),
	Put:  "put_gate", Remove: "remove_gate",
})
