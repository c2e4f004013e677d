package credential

import (
	"testing"

	"github.com/quorate/quorate/ledger"
)

func TestPrices(t *testing.T) {
	o := newOpen(&ledger.Credential{Prices: []string{"m-small*=0.25/1.25/0.025", "m*=3/15/0.3/3.75"}}, false)
	for model, want := range map[string]uint64{"m-small-1": 250*10 + 1250*5 + 25*2 + 250, "m-2": 3000*10 + 15000*5 + 300*2 + 3750, "other": 0} {
		if got := o.Cost(model, 10, 5, 2, 1); got != want {
			t.Errorf("%s: %d, want %d", model, got, want)
		}
	}
	for _, s := range []string{"", "m", "m=1", "m=1/-2", "m=1/NaN", "m=1/2/3/4/5", "=1/2", "m=1e9/1"} {
		if _, ok := parsePrice(s); ok {
			t.Errorf("%q is a price", s)
		}
	}
}
