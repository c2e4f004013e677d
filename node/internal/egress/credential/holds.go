package credential

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
)

// checkHolds adds a health warning for each credential with calls that are held back.
func (n *Credentials) checkHolds(add route.AddCheck) {
	const maxNamed = 8
	all := *n.all.Load()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		var held []string
		for _, h := range n.Holds(name, all[name].Millis) {
			held = append(held, fmt.Sprintf("%s until %s (HTTP %d)", cmp.Or(h.Model, "calls without a model"), h.Until.Format(time.RFC3339), h.Status))
		}
		if len(held) > maxNamed {
			held = append(held[:maxNamed], fmt.Sprintf("and %d more", len(held)-maxNamed))
		}
		if len(held) > 0 {
			add.About(route.Subject{Object: name})(route.LayerCommunication, "rate limit of credential", route.CheckWarn, "wait for a probe call to succeed, or end the hold with quorate credential put "+name+" --keep",
				"%s asked clients to back off; held back: %s", all[name].Origin, strings.Join(held, ", "))
		}
	}
}
