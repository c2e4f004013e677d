package compliance

import (
	"slices"
	"strings"
)

// Regulation is a regulation that a manifest lists.
type Regulation struct {
	ID           string `yaml:"id"`
	Mandatory    bool   `yaml:"mandatory"`
	Jurisdiction string `yaml:"jurisdiction"`
}

// citation returns the regulation's name, with its jurisdiction if citations distinguish that one.
func (r *Regulation) citation() string {
	if place := strings.ToLower(r.Jurisdiction); place == "uk" || place == "eu" {
		return place + " " + r.ID
	}
	return r.ID
}

// Mandate is a regulation that a manifest makes mandatory.
type Mandate struct {
	Regulation string
	Manifest   string // ID@version
}

// Uncovered returns the mandatory regulations of the manifests among a fleet's packs that none of the packs covers.
// A manifest covers no regulation, whatever its name. The names in unread are those of further packs, whose text is
// not available.
func Uncovered(packs []*Pack, unread ...string) (list []Mandate) {
	for _, manifest := range packs {
		for _, r := range manifest.regulations {
			covers := func(name string) bool { return Covers(name, r.citation()) }
			covered := slices.ContainsFunc(unread, covers) || slices.ContainsFunc(packs, func(p *Pack) bool {
				return !p.isManifest() && (covers(p.Name()) || slices.ContainsFunc(p.Citations(), covers))
			})
			listed := slices.ContainsFunc(list, func(m Mandate) bool { return m.Regulation == r.ID })
			if r.Mandatory && r.ID != "" && !covered && !listed {
				list = append(list, Mandate{r.ID, manifest.Name()})
			}
		}
	}
	return list
}

func (p *Pack) isManifest() bool { return p.form == fleetManifest || p.form == wrappedManifest }
