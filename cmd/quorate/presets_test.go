package main

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

// Flags override a preset.
func TestPresets(t *testing.T) {
	in := api.NewCredential{Preset: "openai", Origin: "http://127.0.0.1:8000"}
	if in.ApplyPreset(); in.Origin != "http://127.0.0.1:8000" || in.Header != "Authorization: Bearer @-" || in.While != api.WhileRegistered || len(in.Allow) == 0 {
		t.Errorf("%+v", in)
	}
	in = api.NewCredential{}
	if in.ApplyPreset(); in.Origin != "" || in.While != "" {
		t.Errorf("without a preset: %+v", in)
	}
}
