package compliance

import (
	"github.com/quorate/quorate/node/internal/yamlfile"
)

// form is how a pack is written.
type form int

const (
	own form = iota
	published
	fleetManifest
	wrappedManifest
)

// formOf tells by the fields that only one form has. What is no YAML is taken for the
// node's own, whose parser says why.
func formOf(text []byte) form {
	var x struct {
		Pack       any `yaml:"pack"`
		Wrapped    any `yaml:"compliance_manifest"`
		ManifestID any `yaml:"manifest_id"`
		Published  any `yaml:"compliance_version"`
		Rules      []struct {
			Validation any `yaml:"validation"`
		} `yaml:"rules"`
	}
	switch err := yamlfile.DecodeAccepted(text, &x, false); {
	case err != nil || x.Pack != nil:
		return own
	case x.Wrapped != nil:
		return wrappedManifest
	case x.ManifestID != nil:
		return fleetManifest
	case x.Published != nil || len(x.Rules) > 0 && x.Rules[0].Validation != nil:
		return published
	}
	return own
}

// reader is what a text of the form is decoded into, and what makes p of it then.
func (f form) reader(p *Pack) (into any, made func() error) {
	switch f {
	case published:
		x := &publishedPack{}
		return x, func() error { return x.into(p) }
	case fleetManifest:
		x := &manifest{}
		return x, func() error { return x.into(p) }
	case wrappedManifest:
		x := &struct {
			Manifest manifest `yaml:"compliance_manifest"`
		}{}
		return x, func() error { return x.Manifest.into(p) }
	}
	return p, func() error { return nil }
}

// Own says that a release before this one reads the pack, too.
func (p *Pack) Own() bool { return p.form == own }
