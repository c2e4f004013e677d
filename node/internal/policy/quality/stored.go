package quality

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// storedGate is a cluster gate as read from the control shard.
type storedGate struct {
	api.NamedGate
	text []byte
	// unreadable is set if this release cannot parse the gate. No result can pass such a gate.
	unreadable *api.Error
}

// parseStored parses a stored gate. An unknown field is an error, because it may be a condition
// from a newer release. If even the gate's scope cannot be read, the gate applies to every task.
func parseStored(x *ledger.Document) *storedGate {
	g := &storedGate{text: x.Text}
	name := strings.TrimPrefix(x.Name, ledger.ClassGate+"/")
	d := json.NewDecoder(bytes.NewReader(x.Text))
	d.DisallowUnknownFields()
	err := d.Decode(&g.NamedGate)
	if err == nil && len(g.Schema) == 0 && g.Expression == "" && g.Check == nil {
		err = errors.New("it has no schema, expression or check")
	}
	if err != nil {
		var scope struct {
			FleetID    string `json:"fleet_id"`
			Capability string `json:"capability"`
		}
		g.NamedGate = api.NamedGate{}
		if json.Unmarshal(x.Text, &scope) == nil {
			g.FleetID, g.Capability = scope.FleetID, scope.Capability
		}
		g.unreadable = problem.Internal(errors.New("cannot parse the stored gate " + name + ", so it accepts no result: " + err.Error())).
			WithHint("upgrade this node, replace the gate with quorate gate put, or delete it with quorate gate remove")
	}
	g.Name, g.By, g.PutAt = name, x.By, spec.TimePtr(x.Millis)
	return g
}
