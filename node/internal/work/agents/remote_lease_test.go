package agents

import (
	"reflect"
	"testing"

	"github.com/quorate/quorate/node/internal/cluster/lease"
)

func FuzzLeaseRequest(f *testing.F) {
	valid := (&stealRequest{Agent: "a", Node: 1 << 63, Caps: []string{"x:y", "*:*"}, Max: lease.MaxLeases}).append(nil)
	for i := range len(valid) + 1 {
		f.Add(valid[:i])
	}
	f.Add((&stealRequest{Agent: "a", Max: lease.MaxLeases + 1}).append(nil))
	f.Add((&stealRequest{Agent: "a"}).append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var q, again stealRequest
		if err := q.read(b); err != nil {
			if string(b) == string(valid) {
				t.Fatal(err)
			}
			return
		}
		if err := again.read(q.append(nil)); err != nil || !reflect.DeepEqual(q, again) || q.Max < 1 || q.Max > lease.MaxLeases {
			t.Fatalf("%+v became %+v: %v", q, again, err)
		}
	})
}
