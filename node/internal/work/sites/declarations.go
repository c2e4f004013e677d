package sites

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
)

// changedDeclarations returns the options that this cluster's handlers have declared for the link's inbound capabilities,
// or nil if they have the given digest. The link stores them at the origin, so that an effect is one from its submission.
func (e *end) changedDeclarations(known string) *api.LinkDeclarations {
	byCapability := map[string]api.Declaration{}
	for _, fleet := range append(slices.Clip(e.pools()), e.fleet) {
		declared := e.tasks.Declarations.Of(fleet)
		slices.SortFunc(declared, func(a, b *api.Declaration) int { return specificity(a) - specificity(b) })
		for _, d := range declared {
			for _, p := range e.Inbound {
				if shared := intersect(p, d.Action+":"+d.Target); shared != "" && !d.Keyed {
					byCapability[shared] = forOrigin(*d, shared)
				}
			}
		}
	}
	var out api.LinkDeclarations
	for _, name := range slices.Sorted(maps.Keys(byCapability)) {
		out.List = append(out.List, byCapability[name])
	}
	if news := e.news(); len(out.List)+len(news) > 0 {
		encoded, _ := json.Marshal(out.List) // they were decoded from JSON
		out.Digest = fmt.Sprintf("%.8x", sha256.Sum256(append(encoded, strings.Join(news, "\n")...)))
	}
	if out.Digest == known {
		return nil
	}
	return &out
}

// specificity orders declarations as a submission prefers them.
func specificity(d *api.Declaration) (rank int) {
	if d.Action != pattern.Any {
		rank += 2
	}
	if d.Target != pattern.Any {
		rank++
	}
	return rank
}

// forOrigin omits the options that name this cluster's people and limits. They apply to the copy.
func forOrigin(d api.Declaration, capability string) api.Declaration {
	d.Action, d.Target, _ = strings.Cut(capability, ":")
	d.Approval = nil
	d.Limit, d.LimitKeyField = "", ""
	return d
}
