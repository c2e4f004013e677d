package fastjson

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

type listsBody struct {
	Names  []string          `json:"names"`
	Tasks  []*api.TaskSpec   `json:"tasks"`
	Groups [][]int           `json:"groups"`
	Labels map[string]string `json:"labels"`
	Input  json.RawMessage   `json:"input"`
}

func repeated(item string, count int) string { return strings.Repeat(item+",", count-1) + item }

func TestCheckLists(t *testing.T) {
	atLimit, beyond := repeated(`""`, maxListItems), repeated(`""`, maxListItems+1)
	for name, x := range map[string]struct {
		body    string
		refused bool
	}{
		"at the limit":      {`{"names":[` + atLimit + `]}`, false},
		"beyond it":         {`{"names":[` + beyond + `]}`, true},
		"another case":      {` { "NAMES" : [ ` + beyond + ` ] }`, true},
		"an escaped name":   {`{"n\u0061mes":[` + beyond + `]}`, true},
		"a byte-order mark": {"\ufeff" + `{"names":[` + beyond + `]}`, true},
		"after a payload":   {`{"input":{"a":["]}\""]},"names":[` + beyond + `]}`, true},
		"a payload":         {`{"input":[` + beyond + `]}`, false},
		"a full batch":      {`{"tasks":[` + repeated(`{"after":[`+repeated(`"t000g38m7i4a8iiqt2jkk7dc4j8"`, 64)+`]}`, api.MaxBatch) + `]}`, false},
		"large items":       {`{"tasks":[` + repeated(`{}`, maxListItems) + `]}`, true},
		"many lists":        {`{"groups":[` + repeated(`[`+repeated("0", 1000)+`]`, 1000) + `]}`, true},
		"a repeated member": {`{` + repeated(`"names":[`+atLimit+`]`, 2) + `}`, true},
		"a map":             {`{"labels":{` + repeated(`"":""`, maxListItems+1) + `}}`, true},
	} {
		e := CheckLists([]byte(x.body), new(listsBody))
		if (e != nil) != x.refused || e != nil && e.Code != "batch_too_large" {
			t.Errorf("%s: got %v, want a refusal: %t", name, e, x.refused)
		}
	}
}

// The measurer must end on any input, and count at least the items that encoding/json decodes.
func FuzzMeasurer(f *testing.F) {
	for _, seed := range []string{`{"names":["a",""],"groups":[[1],[]],"labels":{"a":"b"}}`, `{"Tasks":[{"after":["x"]},null]}`, `{"names":[,,"\`, `{:[}`, `{"`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m := measurer{b: b, left: maxListBytes}
		m.value(reflect.TypeFor[listsBody](), "", 0)
		var v listsBody
		if json.Unmarshal(b, &v) != nil || m.err != nil {
			return
		}
		if counted, items := (maxListBytes-m.left)/minItemBytes, len(v.Names)+len(v.Tasks)+len(v.Groups)+len(v.Labels); counted < items {
			t.Errorf("counted %d items, but %d were decoded", counted, items)
		}
	})
}
