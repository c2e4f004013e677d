package main

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

// Flags override a preset.
func TestPresets(t *testing.T) {
	c := credentialPutCmd{Preset: "openai"}
	in := api.NewCredential{Origin: "http://127.0.0.1:8000"}
	if c.preset(&in); in.Origin != "http://127.0.0.1:8000" || in.Header != presets["openai"].Header || in.While != api.WhileRegistered || len(in.Allow) == 0 {
		t.Errorf("%+v", in)
	}
	c.Preset, in = "", api.NewCredential{}
	if c.preset(&in); in.Origin != "" || in.While != "" {
		t.Errorf("without a preset: %+v", in)
	}
}
