package console

import (
	"context"
	"encoding/json"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/keyed"
)

func (f *fake) overrideKeys(t *ops.Table) {
	key := api.KeyedState{KeyRef: api.KeyRef{FleetID: evil, Capability: evil, Key: evil}, State: asJSON(evil), OpenTaskID: id, LastTaskID: id, ExpiresAt: new(time.Now())}
	values := api.PublishedValues{Values: map[string]json.RawMessage{evil: asJSON(evil)}}
	keyed.GetOp.Override(t, func(context.Context, api.KeyRef) (api.KeyedState, error) { return key, nil })
	keyed.ListOp.Override(t, func(context.Context, api.KeyedFilter) (api.KeyedPage, error) {
		return api.KeyedPage{Keys: []api.KeyedState{key}, NextCursor: evil}, nil
	})
	keyed.ValuesOp.Override(t, func(context.Context, keyed.KeyValuesInput) (api.PublishedValues, error) { return values, nil })
	keyed.TaskValuesOp.Override(t, func(context.Context, keyed.TaskValuesInput) (api.PublishedValues, error) { return answer(f, values) })
}
