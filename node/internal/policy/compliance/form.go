package compliance

import (
	"github.com/quorate/quorate/node/internal/yamlfile"
)

// form is the file format of a pack.
type form int

const (
	nativeForm form = iota
	published
	fleetManifest
	wrappedManifest
)

// formOf detects a pack's format from its distinguishing fields. Invalid YAML is treated as the
// native format, whose parser reports the error.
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
		return nativeForm
	case x.Wrapped != nil:
		return wrappedManifest
	case x.ManifestID != nil:
		return fleetManifest
	case x.Published != nil || len(x.Rules) > 0 && x.Rules[0].Validation != nil:
		return published
	}
	return nativeForm
}

// reader returns the value to decode this format into, and a function that then converts that value to p.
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

// IsNative reports whether the pack is in the native format, which older releases can also read.
func (p *Pack) IsNative() bool { return p.form == nativeForm }
