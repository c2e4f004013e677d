package blueprint

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
)

const maxSuggestions = 3 // maximum number of upgrades, and of downgrades, to suggest

// fits lists the grades of a match, best first.
var fits = []string{"optimal", "compatible", "minimal"}

// Match returns the blueprints that suit a system, following the published matching rules.
func Match(list api.BlueprintList, s api.BlueprintSystem) api.BlueprintMatch {
	out := api.BlueprintMatch{System: s, Version: list.Version, Matches: []api.BlueprintFit{}, Insufficient: []api.BlueprintFit{}}
	out.Suggestions.Upgrades, out.Suggestions.Downgrades = []api.BlueprintSize{}, []api.BlueprintSize{}
	for _, b := range list.Blueprints {
		x := api.BlueprintFit{Blueprint: b, Fit: fitOf(&b, s)}
		switch {
		case x.Fit == "":
		case slices.Contains(fits, x.Fit):
			out.Matches = append(out.Matches, x)
			out.Suggestions.Upgrades = suggest(out.Suggestions.Upgrades, &b, func(size float64) bool { return size > b.ModelSizeB && size <= s.RAM/2 })
		default:
			out.Insufficient = append(out.Insufficient, x)
			out.Suggestions.Downgrades = suggest(out.Suggestions.Downgrades, &b, func(size float64) bool { return size < b.ModelSizeB && s.RAM >= max(2*size, 8) })
		}
	}
	slices.SortStableFunc(out.Matches, func(a, b api.BlueprintFit) int {
		return cmp.Or(cmp.Compare(slices.Index(fits, a.Fit), slices.Index(fits, b.Fit)), cmp.Compare(b.ModelSizeB, a.ModelSizeB))
	})
	out.Count = len(out.Matches)
	return out
}

// fitOf grades a blueprint for a system. It returns "" if the blueprint is for another operating
// system.
func fitOf(b *api.Blueprint, s api.BlueprintSystem) string {
	switch {
	case !supportsOS(b, s):
		return ""
	case s.RAM < b.MinRAM:
		return "insufficient_ram"
	case s.Disk < b.MinDisk:
		return "insufficient_disk"
	case !supportsGPU(b, s):
		return "minimal"
	case s.RAM >= max(b.RecommendedRAM, b.MinRAM):
		return "optimal"
	}
	return "compatible"
}

func supportsOS(b *api.Blueprint, s api.BlueprintSystem) bool {
	return slices.ContainsFunc(b.OS, func(os string) bool { return strings.EqualFold(os, s.OS) })
}

func supportsGPU(b *api.Blueprint, s api.BlueprintSystem) bool {
	return len(b.GPU) == 0 || slices.ContainsFunc(b.GPU, func(g string) bool { return alike(g, s.GPU) })
}

// alike reports whether one GPU name is a prefix of the other, such as nvidia and nvidia-rtx-4090.
func alike(a, b string) bool {
	a, b = strings.ToLower(a), strings.ToLower(b)
	return a != "" && b != "" && (strings.HasPrefix(a, b) || strings.HasPrefix(b, a))
}

// suggest appends to list the largest size in the blueprint's model family that the callback accepts.
func suggest(list []api.BlueprintSize, b *api.Blueprint, does func(size float64) bool) []api.BlueprintSize {
	best := 0.0
	for _, size := range b.AvailableSizes {
		if does(size) {
			best = max(best, size)
		}
	}
	if best == 0 || len(list) == maxSuggestions {
		return list
	}
	return append(list, api.BlueprintSize{ID: b.ID, Family: b.ModelFamily, SizeB: best})
}
