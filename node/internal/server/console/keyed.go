package console

import (
	"cmp"
	"crypto/rand"
	"net/url"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/keyed"
)

type keyList struct {
	api.KeyedFilter
	Keys []api.KeyedState
	Next string
}

type keyPage struct {
	api.KeyedState
	Published api.PublishedValues
	Nonce     string // see formKey
}

func keyLink(fleet, capability, key string) string {
	return link("keys", "fleet", fleet, "capability", capability, "key", key)
}

func keyOf(q url.Values) api.KeyRef {
	return api.KeyRef{FleetID: q.Get("fleet"), Capability: q.Get("capability"), Key: q.Get("key")}
}

// keys lists the keys of keyed workflows, or shows the one that the query names.
func (v *visit) keys() (*page, error) {
	q := v.r.URL.Query()
	ref := keyOf(q)
	if ref.Key != "" {
		return v.showKey(ref)
	}
	filter := api.KeyedFilter{FleetID: cmp.Or(ref.FleetID, v.who.Fleet, api.DefaultFleet), Capability: ref.Capability, Cursor: q.Get("cursor")}
	found, err := keyed.ListOp.Call(v.ctx, v.table, filter)
	if err != nil {
		return nil, err
	}
	list := keyList{KeyedFilter: filter, Keys: found.Keys}
	if found.NextCursor != "" {
		list.Next = link("keys", "fleet", ref.FleetID, "capability", ref.Capability, "cursor", found.NextCursor)
	}
	return &page{Name: "keys", View: "tasks", Title: "Keys", Body: list}, nil
}

func (v *visit) showKey(ref api.KeyRef) (*page, error) {
	state, err := keyed.GetOp.Call(v.ctx, v.table, ref)
	if err != nil {
		return nil, err
	}
	published, err := keyed.ValuesOp.Call(v.ctx, v.table, keyed.KeyValuesInput{KeyRef: ref})
	if err != nil {
		return nil, err
	}
	return &page{Name: "key", View: "tasks", Title: "Key " + cut(ref.Key, 80), Body: keyPage{state, published, rand.Text()}}, nil
}

// sendToKey sends the message in a form.
func (v *visit) sendToKey() (*page, error) {
	form := v.r.PostForm
	ref := keyOf(form)
	action, target, err := api.SplitCapability(ref.Capability)
	if err != nil {
		return nil, problem.InvalidKeyed.Errorf("%v", err)
	}
	value, err := decodeInput("json", "the value", cmp.Or(strings.TrimSpace(form.Get("value")), "null"))
	if err == nil {
		_, err = keyed.SendOp.Call(v.signed(), v.table, api.KeyedSend{Task: api.TaskSpec{FleetID: ref.FleetID, Action: action, Target: target},
			Key: ref.Key, Name: form.Get("name"), Value: value, IdempotencyKey: v.formKey()})
	}
	return v.returnToKey(ref, err)
}

func (v *visit) deleteKey() (*page, error) {
	ref := keyOf(v.r.PostForm)
	_, err := keyed.DeleteOp.Call(v.signed(), v.table, api.KeyedDelete{FleetID: ref.FleetID, Capability: ref.Capability, Key: ref.Key})
	return v.returnToKey(ref, err)
}

// returnToKey responds to a form with the key's page, which shows the error if there is one.
func (v *visit) returnToKey(ref api.KeyRef, err error) (*page, error) {
	v.forgetPages()
	if err != nil {
		v.notice = problem.From(err)
		return v.showKey(ref)
	}
	v.redirect(keyLink(ref.FleetID, ref.Capability, ref.Key))
	return nil, nil
}
