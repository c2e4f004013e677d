package streaming

import (
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/wire"
	"github.com/quorate/quorate/node/internal/fastjson"
)

// jsonCodec is [wire.JSON] with the limits of [fastjson.CheckLists]. The binary codec itself stops at the limit of a batch.
type jsonCodec struct{ wire.JSON }

// requestLists has the lists of both kinds of request, with items of about their decoded size.
type requestLists struct {
	Tasks    []api.TaskSpec   `json:"tasks"`
	Settle   []api.Settlement `json:"settle"`
	Started  []api.Held       `json:"started"`
	Returned []api.Held       `json:"returned"`
	Progress []api.Held       `json:"progress"`
	Hello    struct {
		Held []api.Held `json:"held"`
	} `json:"hello"`
}

// Unmarshal implements connect.Codec.
func (c jsonCodec) Unmarshal(b []byte, m any) error {
	if e := fastjson.CheckLists(b, (*requestLists)(nil)); e != nil {
		return e
	}
	return c.JSON.Unmarshal(b, m)
}
