package pitfall

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

func TestAlike(t *testing.T) {
	for _, x := range []struct {
		a, b string
		want bool
	}{
		{"connect to 10.0.0.17:54321 refused", "Connect to 10.0.0.17:49152 REFUSED!", true},
		{"exit status 1", "exit status 127", false},
		{"no such file: /tmp/go-build2837465/b001", "no such file: /tmp/go-build9918273/b001", true},
		{"the build of the web site stops because the font file is missing", "the build of the web site stops because a font file is missing", true},
		{"permission denied", "no such host", false},
		{"推送被拒绝", "推送被拒绝!", true},
		{"", "", false},
	} {
		if got := alike(signatureOf(x.a), signatureOf(x.b)); got != x.want {
			t.Errorf("%q and %q: alike %t", x.a, x.b, got)
		}
	}
	if idOf("f", "git", "???") == idOf("f", "git", "!!!") || idOf("f", "git", "a b") != idOf("f", "Git", "A, b!") || idOf("f", "git", "a") == idOf("g", "git", "a") {
		t.Error("IDs of texts that differ are equal, or the other way round")
	}
}

func TestFitTakesThree(t *testing.T) {
	var list []*ledger.Pitfall
	for i := range uint64(100) {
		list = append(list, &ledger.Pitfall{ID: i, Fleet: "f", Tool: "go", Error: fmt.Sprint("it broke in way ", i), Capability: "vet:go", Reports: i})
	}
	list = append(list, &ledger.Pitfall{ID: 200, Fleet: "f", Tool: "vet", Error: "the race detector needs a C compiler", Capability: "test:go", Reports: 1})
	x := indexOf(list, nil)
	again := indexOf(list[1:], x)
	if again.items[list[5]] != x.items[list[5]] {
		t.Error("a pitfall that did not change was read again")
	}
	l := api.Lease{Action: "vet", Target: "go", Description: "with the race detector"}
	got := again.fleets["f"].fit(&l)
	if len(got) != perLease || got[0].Reports != 99 || got[2].Reports != 97 {
		t.Errorf("%+v", got)
	}
	l.Action = "lint"
	if got = again.fleets["f"].fit(&l); len(got) != perLease {
		t.Errorf("%+v", got)
	}
	l.Target = "js"
	if got = again.fleets["f"].fit(&l); got != nil {
		t.Errorf("%+v", got)
	}
	if indexOf(nil, x) != nil {
		t.Error("an index without pitfalls")
	}
}

// BenchmarkWarn measures the cost per lease with the maximum number of pitfalls.
func BenchmarkWarn(b *testing.B) {
	var list []*ledger.Pitfall
	for i := range uint64(ledger.MaxPitfalls) {
		list = append(list, &ledger.Pitfall{ID: i, Fleet: "f", Tool: fmt.Sprint("tool", i%100), Error: "it broke in some way", Capability: fmt.Sprintf("do:thing%d", i%200), Reports: i})
	}
	for _, fleet := range []string{"f", "without"} {
		b.Run(fleet, func(b *testing.B) {
			x := indexOf(list, nil)
			leases := []api.Lease{{FleetID: fleet, Action: "do", Target: "thing17", Description: "Use tool17 to do it, and say what came of it."}}
			for b.Loop() {
				x.attach("", leases)
			}
		})
	}
}
