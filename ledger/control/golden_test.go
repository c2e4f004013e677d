package control

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// fieldsAfterFormat2 lists the fields that commands of format 2 do not encode.
var fieldsAfterFormat2 = map[reflect.Type][]string{
	reflect.TypeFor[Budget]():     {"Extension"},
	reflect.TypeFor[Credential](): {"Preset", "PriceTable", "ModelAPI", "Models", "DataClasses", "NeedsLease", "ResultClass", "MaskedArguments"},
	reflect.TypeFor[Call]():       {"Model", "Root", "Ancestors", "Estimated", "Unpriced", "Customer"},
}

// fillRandom sets v from small value sets, so that commands often refer to the same objects.
func fillRandom(r *rand.Rand, v reflect.Value, field string) {
	texts := []string{"a", "a", "b", "c", "d", "", "*"}
	switch field {
	case "Name":
		texts = []string{"a", "a", "b", "gate/a", "gate/b", "blueprint/a", ""}
	case "Key":
		texts = []string{"a", "b", "n+1+k", "n+2+k", ""}
	case "Capability", "Capabilities":
		texts = []string{"a:b", "*:a", "a"}
	}
	switch {
	case !v.CanSet():
	case field == "Was":
		v.Set(reflect.ValueOf(sha256.Sum256([]byte{1})))
	case v.Kind() == reflect.String:
		v.SetString(texts[r.IntN(len(texts))])
	case v.Kind() == reflect.Bool:
		v.SetBool(r.IntN(3) == 0)
	case field == "Rating":
		v.SetUint(uint64(r.IntN(3) * 200))
	case v.CanUint():
		v.SetUint(uint64(r.IntN(4)))
	case v.CanInt():
		v.SetInt(int64(r.IntN(2) * 60_000))
	case v.Kind() == reflect.Array:
		fillRandom(r, v.Index(1), field)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), r.IntN(3), 2))
		for i := range v.Len() {
			fillRandom(r, v.Index(i), field)
		}
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if name := v.Type().Field(i).Name; !slices.Contains(fieldsAfterFormat2[v.Type()], name) {
				fillRandom(r, v.Field(i), name)
			}
		}
	}
}

// TestControlGolden applies seeded random commands of format 2 and compares all outcomes, events,
// records, digests and rows with those of the released state machine. Only the wording of a
// rejection may differ, because it goes to the caller and is never stored. Never regenerate the
// file: any other difference would stop replicas during a rolling upgrade.
func TestControlGolden(t *testing.T) {
	var kinds []wire.Kind
	for k := kindClusterInit; k < 255; k++ {
		if c := wire.Kinds[k]; c.Owner != 0 && c.Owner != wire.OwnerTask && c.Since <= shard.Format2 {
			kinds = append(kinds, k)
		}
	}
	var got strings.Builder
	written := map[byte]bool{}
	for seed := range uint64(24) {
		r, cold, sum := rand.New(rand.NewPCG(seed, 0)), ledgertest.NewMemCold(), sha256.New()
		c, at := NewControl(cold, func(record []byte) { sum.Write(record) }), shard.At{}
		c.Apply(at, (&shard.AuditFormat{Version: uint8(1 + seed%2)}).Append(nil), nil)
		c.Apply(at, (&shard.Format{Version: shard.Format2}).Append(nil), nil)
		if seed%3 == 0 { // enough members to remove some
			members := []shard.Node{{RaftID: 1, NodeID: "a"}, {RaftID: 2, NodeID: "b"}, {RaftID: 4, NodeID: "e"}, {RaftID: 5, NodeID: "f"}, {RaftID: 6, NodeID: "g"}}
			c.Apply(at, (&ClusterInit{Name: "q", Shards: 3, Members: members}).Append(nil), nil)
			c.Apply(at, (&PlacementInit{Members: []uint64{1, 2, 4, 5, 6}}).Append(nil), nil)
		}
		for at.Index = 1; at.Index <= 2000; at.Index++ {
			at.TimeMillis += r.Int64N(200)
			var x shard.Command = newCommand(kinds[r.IntN(len(kinds))])
			if x == nil { // the only kind of package shard among them
				x = new(shard.ClusterRestored)
			}
			fillRandom(r, reflect.ValueOf(x).Elem(), "")
			switch x := x.(type) { // values that must match the state
			case *Certify:
				a, _ := c.Agent(x.Agent)
				x.Incarnation, x.Key = a.Incarnation, c.keyOf(x.Agent)
			case *BudgetDraw:
				x.Window = x.Meter.Window(at.TimeMillis)
			case *NodeState:
				x.State = MemberState(r.IntN(6))
			}
			o, events := c.Apply(at, x.Append(nil), nil)
			if o.Code != shard.OK && o.Detail != "" {
				o.Detail = "rejected"
			}
			fmt.Fprintln(sum, o.Append(nil), events, c.Changed(), c.Digest())
			if at.Index%200 != 0 {
				continue
			}
			before := c.Digest()
			checkClone(t, c)
			puts, deletes, meta := c.Freeze()
			fmt.Fprintln(sum, puts, deletes, meta)
			for _, kv := range puts {
				written[kv.Key[0]] = true
			}
			cold.Write(puts, deletes)
			if err := c.Restore(meta); err != nil || c.Digest() != before {
				t.Fatalf("seed %d, index %d: the restored state differs: %v", seed, at.Index, err)
			}
		}
		fmt.Fprintf(&got, "seed %d: digest %016x, history %x\n", seed, c.Digest(), sum.Sum(nil))
	}
	for _, prefix := range []byte("cnkxqbrlwduCNovhtszSBjeDfgamipy") {
		if !written[prefix] {
			t.Errorf("no command wrote a row %q", prefix)
		}
	}
	if want := string(must(os.ReadFile("testdata/control_format2.txt"))); got.String() != want {
		t.Errorf("got:\n%swant:\n%s", got.String(), want)
	}
}
